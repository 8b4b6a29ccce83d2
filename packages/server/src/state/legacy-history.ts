/**
 * Exempts stores from releases before 0.5.0 from default compaction. The exemption is replicated
 * state (`MembershipStore.hasLegacyHistory`), so it survives restarts and reaches new members
 * through the log or a snapshot.
 */

import { commonVersion } from '../common/etcd-versions.ts';
import type { MemberCore } from '../core.ts';

/** Whether history may be compacted only to admit a write that would otherwise be rejected. */
export function keepsAllHistory(core: MemberCore): boolean {
  if (!core.config.keepsLegacyHistory) return false;
  // Compaction is irreversible, so it waits until the origin of the store is known.
  if (!core.isServing) return true;
  const { clusterVersion, hasLegacyHistory } = core.state.members;
  return hasLegacyHistory || clusterVersion === undefined;
}

/** Explains the exemption during the upgrade. Startups after the upgrade are silent. */
export class LegacyHistoryWarning {
  readonly #core: MemberCore;
  #hasWarned = false;

  constructor(core: MemberCore) {
    this.#core = core;
  }

  /** Warns at most once, and only while the cluster version is still that of the old release. */
  check(): void {
    const core = this.#core;
    if (this.#hasWarned || !core.config.keepsLegacyHistory || !core.isServing) return;
    if (core.state.members.clusterVersion !== commonVersion) return;
    this.#hasWarned = true;
    (core.runtime.spaceNotices ?? core.runtime).logger.warn(
      'store from a release before 0.5.0 keeps its history until the quota is reached; set tuning.autoCompaction to opt in to automatic compaction',
      { example: "{ mode: 'periodic', periodMs: 3_600_000, versionsMax: 50_000 }" },
    );
  }
}
