/**
 * The epoch of a cluster, which each forced recovery or restore raises (docs/internals/recovery.md).
 * It is stored as the ID of a removed member.
 */
import type { ClusterId, MemberId } from '@quorate/base';
import { ConfChange, ConfChangeType, type Entry, EntryType } from '@quorate/proto';
import { endsPendingRecovery } from '../state/pending-recovery.ts';
import { loggedMembership } from './logged-membership.ts';
import { computeClusterId } from './member-ids.ts';

/** Reported by a member that is still catching up. Files that 0.11.0 and earlier wrote have no epoch either. */
export const unknownEpoch = 0;
/** The epoch of a cluster that has never been forced. */
export const firstEpoch = 1;

/** An ordinary ID has a given tag by chance with probability 2^-24. */
const tagBits = 24n;
const startedTag = 0x726563n;
const servedTag = 0x737276n;
const predecessorTag = 0x707265n;
/** At this resolution, the remaining 40 bits last until the year 2318. */
const resolutionMs = 10;

export function epochOf(removedIds: readonly MemberId[]): number {
  return highestEpoch(removedIds, epochMarker);
}

/** Returns the epoch that a pending recovery would replace: the latest one that had served when it was forced. */
export function servedEpochOf(removedIds: readonly MemberId[] = []): number {
  return highestEpoch(removedIds, servedMarker);
}

/** Returns the epoch of a recovery. The clock orders two recoveries that know nothing of each other. */
export function nextEpoch(previous: number, wallMs: number): number {
  return Math.max(previous + 1, firstEpoch + 1, Math.floor(wallMs / resolutionMs));
}

/** Returns the member ID whose removal starts `epoch`. */
export function epochMarker(epoch: number): MemberId {
  return (BigInt(epoch) << tagBits) | startedTag;
}

/** Returns the member ID whose removal records that `epoch` has served. */
export function servedMarker(epoch: number): MemberId {
  return (BigInt(epoch) << tagBits) | servedTag;
}

/** Returns the member ID whose removal records that a restore was made from a backup of this cluster, with this member. */
export function predecessorMarker(clusterId: ClusterId, memberId: MemberId): MemberId {
  return ((computeClusterId([clusterId, memberId]) >> tagBits) << tagBits) | predecessorTag;
}

/** Whether the removal of `id` would be taken for a record of an epoch, so that no added member may have it. */
export function isEpochRecord(id: MemberId): boolean {
  return epochOf([id]) !== firstEpoch || servedEpochOf([id]) !== firstEpoch;
}

/** Returns the entry that removes the marker of `epoch`. It has no effect if that was removed before. */
export function epochEntry(epoch: number, index: number, term: number): Entry {
  const change = ConfChange.create({ type: ConfChangeType.CONF_CHANGE_REMOVE_NODE, nodeId: epochMarker(epoch) });
  return { index, term, type: EntryType.ENTRY_CONF_CHANGE, data: ConfChange.encode(change) };
}

/** Returns the last epoch entry in a log, unless its recovery has taken effect since. */
export function pendingEpochEntry(entries: readonly Entry[]): Entry | undefined {
  const last = loggedMembership(entries).removals.findLast(({ id }) => epochOf([id]) !== firstEpoch)?.entry;
  return last && entries.slice(entries.lastIndexOf(last) + 1).some(endsPendingRecovery) ? undefined : last;
}

/** Whether `epoch` is known to precede `other`. */
export function isEarlierEpoch(epoch: number, other: number): boolean {
  return epoch !== unknownEpoch && epoch < other;
}

/** Whether a replica whose epoch is `reached` has reached `epoch`. One that reports no epoch may have seen no recovery. */
export function hasReachedEpoch(reached: number, epoch: number): boolean {
  return epoch <= Math.max(reached, firstEpoch);
}

function highestEpoch(removedIds: readonly MemberId[], markerOf: (epoch: number) => MemberId): number {
  const markers = removedIds.filter((id) => id === markerOf(Number(id >> tagBits)));
  return Math.max(firstEpoch, ...markers.map((id) => Number(id >> tagBits)));
}
