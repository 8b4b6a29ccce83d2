/**
 * Stops a process that loops without letting virtual time pass. Such a loop never returns to the
 * scheduler, so it is detected from inside, by its steps: promises, ticks and clock reads.
 */
import { writeSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import nodeProcess from 'node:process';
import { getHeapStatistics, promiseHooks } from 'node:v8';
import type { Clock } from '@quorate/base';
import type { Scheduler } from '../scheduler.ts';
import { withCallerStack } from './escapes.ts';
import { Patches } from './patches.ts';
import { currentProcess } from './process-context.ts';

/**
 * One event is a livelock if it takes more than `steps` steps, and after them uses `cpuMs` of CPU
 * time or half of the free heap. Steps alone cannot tell a long loop from an endless one, because
 * their cost varies widely.
 */
export interface LivelockLimit {
  readonly steps: number;
  readonly cpuMs: number;
}

export const livelockLimit: LivelockLimit = { steps: 2_000_000, cpuMs: 30_000 };
/** Number of steps between two measurements of CPU time and memory. */
const sampleSteps = 10_000;
/** Number of further promises after which a loop has evidently not been stopped. */
const unstoppedSteps = 100_000;

export class LivelockError extends Error {
  constructor(name: string) {
    super(
      `livelock: ${name} keeps running, but no time passes. A loop in it probably retries or polls without a delay. ` +
        'If the loop is finite, let it await a timer now and then.',
    );
    this.name = 'LivelockError';
  }
}

export class LivelockDetector {
  /** The largest number of steps in an event that has completed. */
  busiestSteps = 0;
  readonly #scheduler: Scheduler;
  readonly #seed: number;
  readonly #limit: LivelockLimit;
  #event = 0;
  #steps = 0;
  /** The resources at the moment when the current event reached the limit of steps. */
  #usageAtLimit: { readonly cpuMs: number; readonly freeBytes: number } | undefined;
  #stepsSinceError = 0;
  #error: LivelockError | undefined;

  constructor(scheduler: Scheduler, seed: number, limit: LivelockLimit) {
    this.#scheduler = scheduler;
    this.#seed = seed;
    this.#limit = limit;
  }

  /** Counts the steps of the processes of `owner` until the returned function is called. */
  start(owner: object): () => void {
    const patches = new Patches();
    for (const [target, name] of [
      [nodeProcess, 'nextTick'],
      [globalThis, 'queueMicrotask'],
    ] as const) {
      const enqueue = Reflect.get(target, name) as (...args: unknown[]) => void;
      const counted = (...args: unknown[]): void => {
        const current = currentProcess.getStore();
        if (current?.owner !== owner || this.#step(current.name) === undefined) enqueue(...args);
      };
      // Vitest assigns the original nextTick whenever it reports progress or output, which must not undo the patch.
      let assigned: unknown = enqueue;
      patches.define(target, name, {
        get: () => (assigned === enqueue ? counted : assigned),
        set: (value) => (assigned = value),
      });
    }
    syncBuiltinESMExports();
    const stopHook = promiseHooks.onInit((promise) => {
      const current = currentProcess.getStore();
      if (current?.owner !== owner || this.#step(current.name) === undefined) return;
      stall(promise);
      // A loop that awaits no new promise, such as `await null`, cannot be stalled.
      if (++this.#stepsSinceError === unstoppedSteps) writeSync(2, `seed ${this.#seed}: ${this.#error!.stack}\n`);
    });
    return () => {
      stopHook();
      patches.restore();
      syncBuiltinESMExports();
    };
  }

  /** Returns a clock that throws when the process `name` busy-waits on it. */
  watch(name: string, clock: Clock): Clock {
    const counted = (read: () => number) => (): number => {
      const error = this.#step(name);
      if (error !== undefined) throw error;
      return read();
    };
    return { ...clock, nowMs: counted(() => clock.nowMs()), wallMs: counted(() => clock.wallMs()) };
  }

  #step(name: string): LivelockError | undefined {
    if (this.#event !== this.#scheduler.eventCount) {
      this.busiestSteps = Math.max(this.busiestSteps, this.#steps);
      this.#event = this.#scheduler.eventCount;
      this.#steps = 0;
      this.#usageAtLimit = undefined;
    }
    if (++this.#steps > this.#limit.steps && this.#error === undefined && this.#isExhausted()) {
      this.#error = withCallerStack(() => new LivelockError(name));
      this.#scheduler.fail(this.#error);
    }
    return this.#error;
  }

  #isExhausted(): boolean {
    if (this.#usageAtLimit !== undefined && this.#steps % sampleSteps !== 0) return false;
    const now = { cpuMs: nodeProcess.cpuUsage().user / 1_000, freeBytes: getHeapStatistics().total_available_size };
    this.#usageAtLimit ??= now;
    // A recursive retry builds a chain of promises, which could fill the heap first.
    const { cpuMs, freeBytes } = this.#usageAtLimit;
    return now.cpuMs - cpuMs >= this.#limit.cpuMs || now.freeBytes < freeBytes / 2;
  }
}

/**
 * Makes code that waits for `promise` wait forever. A rejection would not do, because retry loops
 * catch it. `await` calls `then` only on a promise whose constructor is not `Promise`.
 */
function stall(promise: Promise<unknown>): void {
  // biome-ignore lint/suspicious/noThenProperty: the method is replaced on purpose.
  void Object.defineProperties(promise, { constructor: { value: undefined }, then: { value: () => promise } });
}
