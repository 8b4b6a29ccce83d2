/** The messages between the `reads` and `busy` benchmarks and their application processes. */
import type { OpenOptions } from 'quorate';

/** The store of a process: a Redis server, or a member embedded with one checkout's library. */
export type Store = { readonly redisPort: number } | { readonly library: string; readonly options: OpenOptions };

export type Operation = 'get' | 'mixed' | 'serializable' | 'put';

/** Closed-loop callers in one process. */
export interface Turn {
  readonly operation: Operation;
  readonly callers: number;
  readonly durationMs: number;
  /** Size of the values that puts write. Defaults to 256. */
  readonly valueBytes?: number;
}

/** Two readers and one writer that pause between calls, in a process that also runs other tasks. */
export interface PacedTurn {
  readonly durationMs: number;
  /** Duration of each synchronous task, or 0 for an idle application. */
  readonly taskMs: number;
}

export interface PacedResult {
  /** Gets of a key that no process writes. */
  readonly getMeanMs: number;
  /** Gets of the key that all processes write. */
  readonly writtenGetMeanMs: number;
  readonly putMeanMs: number;
}

export interface TurnResult {
  readonly perSecond: number;
  /** Latency percentiles and the maximum, of puts only. */
  readonly p99Ms: number;
  readonly maxMs: number;
}

/** The requests that a process serves, one at a time. */
export interface Commands {
  /** Writes all keys. */
  fill(): Promise<void>;
  isLeader(): Promise<boolean>;
  /** Starts the session service, and returns its port. */
  listen(): Promise<number>;
  /**
   * Starts or stops a light load of reads. With local reads, it waits until it has a read lease.
   */
  keepReading(isOn: boolean): Promise<void>;
  run(turn: Turn): Promise<TurnResult>;
  runPaced(turn: PacedTurn): Promise<PacedResult>;
  /** Blocks the event loop. */
  block(durationMs: number): Promise<void>;
  /** Occupies all threads of libuv's pool, and returns without waiting for their release. */
  fillPool(durationMs: number): Promise<void>;
  /** Returns the Raft term, or 0 for Redis. */
  term(): Promise<number>;
  /** Returns how long it took to load the library and open the store. */
  startupMs(): Promise<number>;
  residentBytes(): Promise<number>;
}
