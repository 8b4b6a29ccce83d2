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
export type {
  AddOptions,
  DeadJob,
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
  type AddAllOptions,
  type AddCallOptions,
  type AttemptTraceEvent,
  type ClearOptions,
  DuplicateJobError,
  type JobErrorCause,
  JobFailedError,
  type JobInfo,
  type JobState,
  type JobTraceEvent,
  type ListOptions,
  NoResultError,
  Queue,
  Worker,
} from '@quorate/recipes/queue';
export type { RateLimit, RateLimiterOptions } from '@quorate/recipes/rate-limiter';
export { RateLimiter } from '@quorate/recipes/rate-limiter';
export type { Missed, Run, RunFailure, ScheduleOptions } from '@quorate/recipes/scheduler';
export { Schedule, schedule } from '@quorate/recipes/scheduler';
export type { QuorateDriverOptions } from '@quorate/recipes/unstorage';
export { quorateDriver } from '@quorate/recipes/unstorage';
