/**
 * Maps every crash point to a scenario in which a real member reaches it, so that the crash suites
 * cover all of them.
 */
import type { CrashPointName } from '@quorate/base';

/**
 * The scenario that reaches a crash point:
 *
 * - `alone`: a single member under load. `passes` is the minimum number of hits within a few
 *   hundred writes.
 * - `recovery`: startup after a crash. `torn` means that the log must end in a partially written
 *   group.
 * - `save`: a single member with enough keys to save its index.
 * - `leader`: the leader of three members, under load or with a lagging follower.
 * - `receiver`: a lagging follower that receives a snapshot.
 */
export type CrashSite =
  | { readonly at: 'alone'; readonly passes: number }
  | { readonly at: 'recovery'; readonly torn: boolean }
  | { readonly at: 'leader'; readonly passes: number }
  | { readonly at: 'save' }
  | { readonly at: 'receiver' };

const alone = (passes: number): CrashSite => ({ at: 'alone', passes });
const recovery = (torn: boolean): CrashSite => ({ at: 'recovery', torn });
const receiver: CrashSite = { at: 'receiver' };

export const crashSites: Readonly<Record<CrashPointName, CrashSite>> = {
  walBeforeAppend: alone(60),
  walAfterAppendBeforeSync: alone(60),
  walAfterSyncBeforeAck: alone(60),
  // Reached for every segment except the first, which is created without a cut.
  walBeforeCut: alone(3),
  walAfterPreallocate: alone(4),
  walAfterSegmentHeader: alone(4),
  walAfterRename: alone(4),
  walAfterDirectorySync: alone(4),
  walBeforeRelease: alone(4),
  walMidRelease: alone(2),
  walRecoverBeforeRepair: recovery(false),
  walRecoverAfterTornCopy: recovery(true),
  walRecoverBeforeSync: recovery(false),
  // A single member sends no messages.
  raftBeforeSendLeader: { at: 'leader', passes: 100 },
  raftBeforeSave: alone(60),
  raftAfterSave: alone(60),
  raftBeforeSendFollower: alone(60),
  raftBeforeApply: alone(60),
  raftAfterApply: alone(60),
  raftBeforeAdvance: alone(60),
  applyBeforeEntry: alone(100),
  applyAfterDataBeforeIndex: alone(100),
  applyAfterEntry: alone(100),
  applyBeforeRespond: alone(100),
  applyBetweenEntries: alone(20),
  backendBeforeCommit: alone(10),
  backendAfterCommitBeforeFlush: alone(10),
  backendAfterFlush: alone(10),
  compactAfterSchedule: alone(4),
  compactBetweenBatches: alone(4),
  compactBeforeFinish: alone(4),
  compactAfterFinish: alone(4),
  indexBetweenPieces: { at: 'save' },
  indexBeforeRename: { at: 'save' },
  indexAfterRename: { at: 'save' },
  // Reached once per defragmentation, which the load generator requests periodically.
  defragBeforeCopy: alone(3),
  defragAfterCopy: alone(3),
  defragBeforeRename: alone(3),
  defragAfterRename: alone(3),
  snapshotBeforeCreate: { at: 'leader', passes: 1 },
  snapshotMidReceive: receiver,
  snapshotAfterReceiveSync: receiver,
  snapshotAfterWalRecord: receiver,
  snapshotBeforeSwap: receiver,
  snapshotAfterSwap: receiver,
  // The log is also released when no snapshot was received.
  snapshotBeforeRelease: alone(4),
  bootstrapBeforeWal: alone(1),
  bootstrapAfterWal: alone(1),
  bootstrapAfterBackend: alone(1),
};

/** Returns the names of the crash points that a scenario reaches. */
export function crashPointsAt(at: CrashSite['at']): CrashPointName[] {
  return (Object.keys(crashSites) as CrashPointName[]).filter((name) => crashSites[name].at === at);
}
