/** The stored formats of queues and schedules, for the dashboard. They use no Node.js API. */
export { type PlainTxn, removeDeadTxn, retryDeadTxn } from '../queue/admin-txns.ts';
export { activeCount, type IndexEntry, type JobState, QueueKeys, queuesPrefix } from '../queue/keys.ts';
export { decodeJob, type JobError, type JobErrorCause, type StoredJob } from '../queue/stored-job.ts';
export { type LastRun, lastRunKey, scheduleQueuePrefix } from '../scheduler/last-run.ts';
