/**
 * Load generator for the `check` commands. Keeps at most one write in flight per connection, at a
 * fixed rate or as fast as possible.
 */
import { type Clock, Wakeup } from '@quorate/base';

/** Either a rate and a duration, or a total number of writes. */
export type LoadPlan = { readonly perSecond: number; readonly durationMs: number } | { readonly writes: number };

export interface WriteLoad {
  readonly clock: Clock;
  readonly connections: number;
  readonly plan: LoadPlan;
  /** Performs one write on the connection with this index. */
  readonly write: (connection: number) => Promise<unknown>;
  /** Stops new writes when aborted. */
  readonly signal: AbortSignal;
  /** Called after every write with the number of writes so far. */
  readonly onWrite?: (done: number) => void;
}

/** Results of a load. Latencies are in seconds, and cover only successful writes. */
export interface LoadReport {
  readonly writesPerSecond: number;
  readonly slowest: number;
  /** Standard deviation of the latency. */
  readonly stddev: number;
  /** Number of failures by error. */
  readonly errors: ReadonlyMap<string, number>;
}

/**
 * Maximum backlog to catch up on. Writes that are delayed longer for lack of a free connection are
 * skipped.
 */
const catchUpMaxMs = 20;

/**
 * Runs the plan and waits for in-flight writes. Failures are counted by the name that `nameOf`
 * gives them.
 */
export async function runLoad(load: WriteLoad, nameOf: (error: unknown) => string): Promise<LoadReport> {
  const { clock, plan, signal } = load;
  const startMs = clock.nowMs();
  const run = new Run(load, nameOf);
  if ('writes' in plan) {
    for (let left = plan.writes; left > 0 && !signal.aborted; left -= 1) await run.write();
  } else {
    let baseMs = startMs;
    for (let n = 0; !signal.aborted; n += 1) {
      const dueMs = baseMs + (n * 1_000) / plan.perSecond;
      if (dueMs >= startMs + plan.durationMs) break;
      await pauseUntil(clock, dueMs);
      await run.write();
      baseMs += Math.max(clock.nowMs() - catchUpMaxMs - dueMs, 0);
    }
  }
  await run.idle();
  return run.report((clock.nowMs() - startMs) / 1_000);
}

class Run {
  readonly #load: WriteLoad;
  readonly #nameOf: (error: unknown) => string;
  readonly #free: number[];
  readonly #freed = new Wakeup();
  readonly #seconds: number[] = [];
  readonly #errors = new Map<string, number>();
  #done = 0;

  constructor(load: WriteLoad, nameOf: (error: unknown) => string) {
    this.#load = load;
    this.#nameOf = nameOf;
    this.#free = Array.from({ length: load.connections }, (_, i) => i);
  }

  /** Starts a write as soon as a connection is free. */
  async write(): Promise<void> {
    while (this.#free.length === 0) await this.#freed.wait();
    // #writeOn counts its own failures and never rejects.
    void this.#writeOn(this.#free.pop()!);
  }

  /** Resolves when no write is in flight. */
  async idle(): Promise<void> {
    while (this.#free.length < this.#load.connections) await this.#freed.wait();
  }

  report(tookSeconds: number): LoadReport {
    const count = this.#seconds.length;
    const mean = this.#seconds.reduce((sum, one) => sum + one, 0) / Math.max(count, 1);
    const variance = this.#seconds.reduce((sum, one) => sum + (one - mean) ** 2, 0) / Math.max(count, 1);
    return {
      writesPerSecond: tookSeconds > 0 ? count / tookSeconds : 0,
      slowest: this.#seconds.reduce((slowest, one) => Math.max(slowest, one), 0),
      stddev: Math.sqrt(variance),
      errors: this.#errors,
    };
  }

  async #writeOn(connection: number): Promise<void> {
    const { clock, write, onWrite } = this.#load;
    const startMs = clock.nowMs();
    try {
      await write(connection);
      this.#seconds.push((clock.nowMs() - startMs) / 1_000);
    } catch (error) {
      const name = this.#nameOf(error);
      this.#errors.set(name, (this.#errors.get(name) ?? 0) + 1);
    }
    this.#done += 1;
    onWrite?.(this.#done);
    this.#free.push(connection);
    this.#freed.notify();
  }
}

function pauseUntil(clock: Clock, atMs: number): Promise<void> | undefined {
  const delayMs = atMs - clock.nowMs();
  if (delayMs <= 0) return undefined;
  return new Promise((resolve) => {
    clock.after(delayMs, resolve);
  });
}
