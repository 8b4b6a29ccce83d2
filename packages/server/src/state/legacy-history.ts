/**
 * Exempts stores from releases before 0.5.0 from default compaction. The exemption is replicated
 * state (`MembershipStore.hasLegacyHistory`), so it survives restarts and reaches new members
 * through the log or a snapshot.
 */

import { createdByKey, type MembershipStore } from '@quorate/apply';
import { type Backend, buckets } from '@quorate/backend';
import { ownVersion } from '@quorate/base';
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

/** Durably marks the store of an initial member as belonging to a new cluster. */
export function markNewCluster(backend: Backend): Promise<void> {
  backend.put(buckets.meta, createdByKey, Buffer.from(ownVersion));
  return backend.commit().durable;
}

/**
 * Whether the store cannot hold history from an old release, although 0.10.0 may have marked it as
 * such. Only a sole initial member can tell: one of several may have first started after the
 * others were upgraded.
 */
export function isProvablyNew(members: MembershipStore): boolean {
  return members.isNewCluster && members.count === 1 && members.removedIds().length === 0;
}

/**
 * Explains the exemption during the upgrade. Later startups are silent, unless the exemption is
 * probably a mistake.
 */
export class LegacyHistoryWarning {
  readonly #options: LegacyHistoryOptions;
  #hasWarned = false;

  constructor(options: LegacyHistoryOptions) {
    this.#options = options;
  }

  /** Warns at most once. */
  check(): void {
    const options = this.#options;
    if (this.#hasWarned || !options.config.keepsLegacyHistory || !options.live.isServing) return;
    const { members } = options.live.state;
    if (!members.hasLegacyHistory || isProvablyNew(members)) return;
    if (!members.isNewCluster && members.clusterVersion !== commonVersion) return;
    this.#hasWarned = true;
    const store = members.isNewCluster
      ? 'store that was probably marked by mistake as from a release before 0.5.0'
      : 'store from a release before 0.5.0';
    (options.runtime.spaceNotices ?? options.runtime).logger.warn(
      `${store} keeps its history until the quota is reached; set tuning.autoCompaction to opt in to automatic compaction`,
      { example: "{ mode: 'periodic', periodMs: 3_600_000, versionsMax: 50_000 }" },
    );
  }
}
