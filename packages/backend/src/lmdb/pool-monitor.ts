/**
 * Tells a store that waits for libuv's thread pool from one that waits for its disk. All threads of
 * a process share the pool, so an application can delay a commit for any length of time. That
 * deserves a warning, whereas a hung disk makes the store count as stalled.
 *
 * While an operation is slow, the monitor queues a probe that needs no disk. The store counts as
 * waiting for the pool if the probe is still queued at the next check, and none of the store's
 * operations is known to be running. The second condition matters because a hung disk can also fill
 * the pool.
 */
import { randomFill } from 'node:crypto';
import { type Clock, type Logger, type Problem, Problems, type Timer } from '@quorate/base';
import { readAsync } from '@quorate/base/node';
import type { ReadCall } from './pages/page-reader.ts';

const checkIntervalMs = 1_000;
/** An uninterrupted wait of this length is reported, which is before requests can time out. */
const warningMs = 3_000;
/** An operation that waits this long for the disk is stalled. */
const stallMs = 60_000;

const stalledDisk: Problem = {
  level: 'error',
  message: "the store's disk is stalled: an operation is not completing",
  facts: { advice: 'look for kernel errors and a hung volume; the member continues when the disk responds' },
};
const fullPool: Problem = {
  level: 'warn',
  message: "libuv's thread pool is full: the store cannot commit until the work ahead of it has finished",
  facts: {
    advice:
      'limit concurrent crypto, zlib and file system calls in this process to fewer than UV_THREADPOOL_SIZE, or raise it',
  },
};

interface Operation {
  /** Returns whether the operation is known to occupy a thread of the pool. */
  readonly isRunning: () => boolean;
  /** How much longer it may wait for the disk before it is stalled. */
  leftMs: number;
}

export class PoolMonitor {
  readonly #clock: Clock;
  readonly #problems: Problems;
  readonly #operations = new Set<Operation>();
  #timer: Timer | undefined;
  #isProbeQueued = false;
  /** The duration of the current wait for the pool. */
  #waitingMs = 0;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#problems = new Problems({ clock, logger });
  }

  /** Whether an operation has waited too long for the disk. */
  get isStalled(): boolean {
    for (const { leftMs } of this.#operations) if (leftMs <= 0) return true;
    return false;
  }

  /** Monitors `work`, which uses the pool, until it settles. */
  watch<T>(work: Promise<T>, isRunning: () => boolean = () => false): Promise<T> {
    return this.#watch(work, { isRunning, leftMs: stallMs });
  }

  /** Like {@link watch}, for work that can take any time on a healthy disk, and so never counts as stalled. */
  watchUnlimited<T>(work: Promise<T>): Promise<T> {
    return this.#watch(work, { isRunning: () => false, leftMs: Number.POSITIVE_INFINITY });
  }

  async #watch<T>(work: Promise<T>, operation: Operation): Promise<T> {
    this.#operations.add(operation);
    this.#timer ??= this.#scheduleCheck();
    try {
      return await work;
    } finally {
      this.#operations.delete(operation);
      if (operation.leftMs <= 0) this.#reportStall();
      if (this.#operations.size === 0) {
        this.#timer?.cancel();
        this.#timer = undefined;
        this.#endWait();
      }
    }
  }

  /**
   * Returns a monitored read call for a caller that reads in groups, and waits for each group. A
   * single group can fill the pool, so a probe ahead of it shows when it has started.
   */
  groupedReads(): ReadCall {
    let pending = 0;
    let group = { hasStarted: false };
    return (descriptor, target, position) => {
      if (pending++ === 0) {
        const next = { hasStarted: false };
        probe(() => {
          next.hasStarted = true;
        });
        group = next;
      }
      return this.watch(readAsync(descriptor, target, position), () => group.hasStarted).finally(() => pending--);
    };
  }

  #scheduleCheck(): Timer {
    return this.#clock.after(checkIntervalMs, () => this.#check());
  }

  /** Counting checks instead of elapsed time leaves out any pause of the process. */
  #check(): void {
    this.#timer = this.#scheduleCheck();
    if (this.#isProbeQueued && ![...this.#operations].some(({ isRunning }) => isRunning())) {
      this.#waitingMs += checkIntervalMs;
      if (this.#waitingMs >= warningMs) this.#problems.report('thread pool', fullPool);
      return;
    }
    this.#endWait();
    for (const operation of this.#operations) operation.leftMs -= checkIntervalMs;
    this.#reportStall();
    if (this.#isProbeQueued) return;
    this.#isProbeQueued = true;
    probe(() => {
      this.#isProbeQueued = false;
    });
  }

  #reportStall(): void {
    this.#problems.report('disk', this.isStalled ? stalledDisk : undefined);
  }

  #endWait(): void {
    this.#waitingMs = 0;
    this.#problems.report('thread pool', undefined);
  }
}

/** Calls `done` once the pool has started everything that was queued before this call. */
function probe(done: () => void): void {
  randomFill(new Uint8Array(1), done);
}
