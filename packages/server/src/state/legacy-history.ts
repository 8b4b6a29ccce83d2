/**
 * Exempts stores from releases before 0.5.0 from default compaction. The exemption is replicated
 * state (`MembershipStore.hasLegacyHistory`), so it survives restarts and reaches new members
 * through the log or a snapshot.
 */

import { commonVersion } from '../common/etcd-versions.ts';
import type { MemberConfig } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from './live-state.ts';

export interface LegacyHistoryOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly live: LiveState;
}

/** Whether history may be compacted only to admit a write that would otherwise be rejected. */
export function keepsAllHistory(options: LegacyHistoryOptions): boolean {
  if (!options.config.keepsLegacyHistory) return false;
  // Compaction is irreversible, so it waits until the origin of the store is known.
  if (!options.live.isServing) return true;
  const { clusterVersion, hasLegacyHistory } = options.live.state.members;
  return hasLegacyHistory || clusterVersion === undefined;
}

/** Explains the exemption during the upgrade. Startups after the upgrade are silent. */
export class LegacyHistoryWarning {
  readonly #options: LegacyHistoryOptions;
  #hasWarned = false;

  constructor(options: LegacyHistoryOptions) {
    this.#options = options;
  }

  /** Warns at most once, and only while the cluster version is still that of the old release. */
  check(): void {
    const options = this.#options;
    if (this.#hasWarned || !options.config.keepsLegacyHistory || !options.live.isServing) return;
    if (options.live.state.members.clusterVersion !== commonVersion) return;
    this.#hasWarned = true;
    (options.runtime.spaceNotices ?? options.runtime).logger.warn(
      'store from a release before 0.5.0 keeps its history until the quota is reached; set tuning.autoCompaction to opt in to automatic compaction',
      { example: "{ mode: 'periodic', periodMs: 3_600_000, versionsMax: 50_000 }" },
    );
  }
}
