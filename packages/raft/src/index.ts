export { nextConfState } from './confchange.ts';
export type { RaftConfig } from './config.ts';
export { ProgressState, type ProgressView } from './progress.ts';
export type { StepResult } from './raft-state.ts';
export { RawNode, type StepOutcome } from './raw-node.ts';
export type { Ready } from './ready.ts';
export type { RaftStatus } from './status.ts';
export { type EntrySource, emptySnapshot, MemoryStorage, type Storage, snapshotIndex } from './storage.ts';
export {
  type ConfChangeCodec,
  ConfChangeType,
  EntryType,
  emptyBytes,
  entriesSizeBytes,
  isLocalThread,
  localAppendThread,
  localApplyThread,
  MessageType,
  type PayloadCodec,
  payloadSizeBytes,
  type ReadState,
  Role,
  type SoftState,
} from './types.ts';
