/** Tells whether a restore or forced recovery can have happened between two reads. */
import type { Space } from './space.ts';

/** A revision, and the state of the client's connections when it was read. */
export interface Observation {
  readonly revision: number;
  readonly dialCount: number;
  readonly storeReplacedAtMs: number | undefined;
}

/** A recovery raises the revision by more than this, unless the operator chooses the bump. */
const revisionJumpMin = 1_000_000;

export function observe(space: Space, revision: number): Observation {
  const { dialCount, atMs } = space.kv.storeReplacement;
  return { revision, dialCount, storeReplacedAtMs: atMs };
}

export function mayBeRecovered(before: Observation, now: Observation): boolean {
  const hasReconnected = now.dialCount !== before.dialCount || now.storeReplacedAtMs !== before.storeReplacedAtMs;
  return hasReconnected || now.revision - before.revision >= revisionJumpMin;
}
