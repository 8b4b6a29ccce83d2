/**
 * Every export of the recipes (`quorate/queue` and others) in any release. This file fails to
 * compile if one is removed. Add new exports at each release.
 */
export type { CacheOptions } from '@quorate/recipes/cache';
export { Cache, type CacheKey, type CacheLoadOptions, type CacheSetOptions } from '@quorate/recipes/cache';
export type { SessionStoreOptions as ExpressStoreOptions } from '@quorate/recipes/express-session';
export { SessionStore as ExpressStore } from '@quorate/recipes/express-session';
export type { SessionStoreOptions as FastifyStoreOptions } from '@quorate/recipes/fastify-session';
export { SessionStore as FastifyStore } from '@quorate/recipes/fastify-session';
export type { KeyvEntry } from '@quorate/recipes/keyv';
export { KeyvStore } from '@quorate/recipes/keyv';
export { exportMetrics } from '@quorate/recipes/metrics';
export {
  type MessageHandler,
  publish,
  type SubscribeOptions,
  type Subscription,
  subscribe,
} from '@quorate/recipes/pubsub';
export type {
  AddOptions,
  DeadJob,
  HistoryListing,
  HistoryListOptions,
  Job,
  JobCounts,
  JobError,
  JobFailure,
  JobHandler,
  JobOptions,
  PreparedJob,
  WorkOptions,
} from '@quorate/recipes/queue';
export {
  type ActiveJob,
  type AddAllOptions,
  type AddCallOptions,
  type AttemptTraceEvent,
  type ClearOptions,
  DuplicateJobError,
  JobCanceledError,
  type JobCompletion,
  type JobErrorCause,
  JobFailedError,
  type JobInfo,
  type JobState,
  type JobTraceEvent,
  type ListOptions,
  NoResultError,
  type PrepareOptions,
  Queue,
  type QueueOptions,
  UnrecoverableError,
  Worker,
} from '@quorate/recipes/queue';
export type { RateLimit, RateLimiterOptions } from '@quorate/recipes/rate-limiter';
export { RateLimiter } from '@quorate/recipes/rate-limiter';
export type { Missed, Run, RunFailure, ScheduleOptions } from '@quorate/recipes/scheduler';
export { type ActiveRun, type RunOutcome, removeSchedule, Schedule, schedule } from '@quorate/recipes/scheduler';
export { type AdapterOptions, createAdapter } from '@quorate/recipes/socket.io';
export type { QuorateDriverOptions } from '@quorate/recipes/unstorage';
export { quorateDriver } from '@quorate/recipes/unstorage';
