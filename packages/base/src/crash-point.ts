/**
 * Crash points are named locations where tests kill the process. Production uses `noCrashPoints`. A
 * test process arms one through an environment variable and sends itself SIGKILL there, and the
 * simulator discards the member. All names are listed here so that a test suite can cover each one.
 */
export const crashPointNames = [
  // write-ahead log
  'walBeforeAppend',
  'walAfterAppendBeforeSync',
  'walAfterSyncBeforeAck',
  'walBeforeCut',
  'walAfterPreallocate',
  'walAfterSegmentHeader',
  'walAfterRename',
  'walAfterDirectorySync',
  'walBeforeRelease',
  'walMidRelease',
  'walRecoverBeforeRepair',
  'walRecoverAfterTornCopy',
  'walRecoverBeforeSync',
  // raft node: the ready loop
  'raftBeforeSendLeader',
  'raftBeforeSave',
  'raftAfterSave',
  'raftBeforeSendFollower',
  'raftBeforeApply',
  'raftAfterApply',
  'raftBeforeAdvance',
  // apply loop
  'applyBeforeEntry',
  'applyAfterDataBeforeIndex',
  'applyAfterEntry',
  'applyBeforeRespond',
  'applyBetweenEntries',
  // backend
  'backendBeforeCommit',
  'backendAfterCommitBeforeFlush',
  'backendAfterFlush',
  // compaction
  'compactAfterSchedule',
  'compactBetweenBatches',
  'compactBeforeFinish',
  'compactAfterFinish',
  // saved key index
  'indexBetweenPieces',
  'indexBeforeRename',
  'indexAfterRename',
  // defragmentation
  'defragBeforeCopy',
  'defragAfterCopy',
  'defragBeforeRename',
  'defragAfterRename',
  // snapshots
  'snapshotBeforeCreate',
  'snapshotMidReceive',
  'snapshotAfterReceiveSync',
  'snapshotAfterWalRecord',
  'snapshotBeforeSwap',
  'snapshotAfterSwap',
  'snapshotBeforeRelease',
  // bootstrap
  'bootstrapBeforeWal',
  'bootstrapAfterWal',
  'bootstrapAfterBackend',
] as const;

export type CrashPointName = (typeof crashPointNames)[number];

/** Receives a call whenever execution reaches a crash point. */
export interface CrashPoints {
  /**
   * Does nothing unless the crash point is armed. An armed one kills the process or throws
   * SimulatedCrash.
   */
  hit(name: CrashPointName): void;
}

export const noCrashPoints: CrashPoints = { hit: () => {} };

/**
 * Thrown by the simulator's crash points. Production code never handles it specially, because the
 * simulator has already discarded the member.
 */
export class SimulatedCrash extends Error {
  constructor(name: string) {
    super(`simulated crash at ${name}`);
    this.name = 'SimulatedCrash';
  }
}
