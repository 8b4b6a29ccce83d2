/**
 * Interfaces of four common services, each implemented idiomatically with ioredis, etcd3 and
 * quorate. All implementations behave alike: a lock is released when its process dies, a crashed
 * worker's job is redelivered, a session expires a day after its last write, and changed settings
 * reach every process.
 */

export interface Lock {
  /** Runs `work` while holding the named lock. The signal is aborted if the lock is lost. */
  withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void>;
}

export interface Queue {
  add(job: unknown): Promise<unknown>;
  /** Starts processing jobs, up to `concurrency` at a time. */
  work(handler: (job: unknown) => Promise<void>, concurrency: number): unknown;
}

export interface Sessions {
  get(id: string): Promise<unknown>;
  set(id: string, session: unknown): Promise<unknown>;
}

export interface Settings {
  /** In-memory view that reflects a change from any process within milliseconds. */
  readonly settings: ReadonlyMap<string, unknown>;
  set(name: string, value: unknown): Promise<unknown>;
}
