/** The stored formats of collections, queues and schedules, for the dashboard. They use no Node.js API. */
export { lockOrder } from '@quorate/base';
export {
  type Checkpoint,
  collectionsPrefix,
  decodeRow,
  type Index,
  isEach,
  Keys as CollectionKeys,
  pathOf,
} from '../collection/format.ts';
export { selectEntries } from '../collection/selection.ts';
export { isSchema, type KeyWrite, planWrites, type ReadKeys, rootsOf, schemaOf } from '../collection/tool-plan.ts';
export {
  cancelJobTxn,
  type PlainTxn,
  removeDeadTxn,
  removeJobTxn,
  retryDeadTxn,
  type WorkerRecord,
} from '../queue/admin-txns.ts';
export { activeCount, type JobState, jobStates, QueueKeys, queuesPrefix } from '../queue/keys.ts';
export { findOldest, type OldestJob } from '../queue/oldest-job.ts';
export {
  decodeClaimedAtMs,
  decodeJob,
  decodeProgress,
  type JobError,
  type JobErrorCause,
  type StoredCompletion,
  type StoredJob,
} from '../queue/stored-job.ts';
export { decodeOutcome, lastOutcomeKey, type RunOutcome } from '../scheduler/last-outcome.ts';
export { type LastRun, lastRunKey, scheduleQueuePrefix } from '../scheduler/last-run.ts';
export { inUsePrefixes, processPrefix, type RetryOptions } from '../scheduler/processes.ts';
export { requestRunTxn } from '../scheduler/requested-run.ts';
