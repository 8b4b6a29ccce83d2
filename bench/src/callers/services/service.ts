/**
 * Interfaces of common services, each implemented idiomatically with several libraries. All
 * implementations behave alike: a lock is released when its process dies, and a crashed worker's
 * job is redelivered.
 */

/** Imports a library's implementation of a service. */
export function serviceOf<Service>(library: string, name: string): Promise<Service> {
  return import(`./${library}/${name}.js`) as Promise<Service>;
}

/** A rate limit that no key reaches, so that every call is a write. */
export const limit = { points: 1_000, duration: 60 } as const;

export interface Limiter {
  /** Rejects if the key has exceeded its limit. */
  consume(key: string): Promise<void>;
}

export interface Plain {
  put(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
}

export interface Lock {
  /** Runs `work` while holding the named lock. The signal is aborted if the lock is lost. */
  withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void>;
}

export interface Queue {
  add(job: unknown): Promise<unknown>;
  /** Starts processing jobs, up to `concurrency` at a time. */
  work(handler: (job: unknown) => Promise<void>, concurrency: number): unknown;
}
