/**
 * The epoch of a cluster, which each forced recovery raises (docs/internals/fleet.md). It is stored
 * as the ID of a removed member, because every version replicates those.
 */
import type { MemberId } from '@quorate/base';

/** Reported by a member that is still catching up, and by 0.11.0 and earlier. */
export const unknownEpoch = 0;
/** The epoch of a cluster that has never been forced. */
export const firstEpoch = 1;

/** An ordinary ID has this tag by chance with probability 2^-24. */
const tagBits = 24n;
const tag = 0x726563n;
/** At this resolution, the remaining 40 bits last until the year 2318. */
const resolutionMs = 10;

export function epochOf(removedIds: readonly MemberId[]): number {
  const tagged = removedIds.filter((id) => id === epochMarker(Number(id >> tagBits)));
  return Math.max(firstEpoch, ...tagged.map((id) => Number(id >> tagBits)));
}

/** Returns the epoch of a recovery. The clock orders two recoveries that know nothing of each other. */
export function nextEpoch(previous: number, wallMs: number): number {
  return Math.max(previous + 1, firstEpoch + 1, Math.floor(wallMs / resolutionMs));
}

/** Returns the member ID whose removal starts `epoch`. */
export function epochMarker(epoch: number): MemberId {
  return (BigInt(epoch) << tagBits) | tag;
}

/** Whether `epoch` is known to precede `other`. */
export function isEarlierEpoch(epoch: number, other: number): boolean {
  return epoch !== unknownEpoch && epoch < other;
}
