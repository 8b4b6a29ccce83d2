/** Writes at a fixed rate and records the latency and outages that callers observe. */
import { type Client, op } from '@quorate/client';
import { sleep } from './cluster-state.ts';

export interface Writing {
  readonly writers: number;
  /** Total rate of all writers. */
  readonly perSecond: number;
  /** Returns the key and value of a writer's `i`th put. */
  readonly put: (writer: number, i: number) => { readonly key: string; readonly value: Buffer };
}

/** Throughput and latency that callers observed during an interval. */
export interface ObservedLatency {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly longestGapMs: number;
}

/** Staggered writers that share a target rate and record when each write is acknowledged. */
export class SteadyWriters {
  readonly #client: Client;
  readonly #writing: Writing;
  readonly #everyMs: number;
  readonly #running: Promise<void>[];
  #isOver = false;
  #ackMs: number[] = [];
  #tookMs: number[] = [];
  /** Number of failed puts, by error message. */
  readonly errors: Record<string, number> = {};

  constructor(client: Client, writing: Writing) {
    this.#client = client;
    this.#writing = writing;
    this.#everyMs = (writing.writers * 1_000) / writing.perSecond;
    this.#running = Array.from({ length: writing.writers }, (_, i) => this.#write(i));
  }

  /** Returns the throughput, latency and longest outage since the last call. */
  take(): ObservedLatency {
    const [acks, took] = [this.#ackMs, this.#tookMs.sort((a, b) => a - b)];
    this.#ackMs = acks.slice(-1);
    this.#tookMs = [];
    const gaps = acks.slice(1).map((at, i) => at - acks[i]!);
    const seconds = (acks.at(-1)! - acks[0]!) / 1_000;
    const quantileMs = (share: number): number => Math.round(took[Math.floor(took.length * share)] ?? Number.NaN);
    return {
      perSecond: Math.round(acks.length / seconds),
      p50Ms: quantileMs(0.5),
      p99Ms: quantileMs(0.99),
      longestGapMs: Math.round(gaps.reduce((longest, gap) => Math.max(longest, gap), 0)),
    };
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#running);
  }

  async #write(writer: number): Promise<void> {
    let dueMs = performance.now() + (writer * this.#everyMs) / this.#writing.writers;
    for (let i = 0; !this.#isOver; i++) {
      await sleep(dueMs - performance.now());
      const startMs = performance.now();
      // Catch up on at most one second of missed writes.
      dueMs = Math.max(dueMs + this.#everyMs, startMs - 1_000);
      const { key, value } = this.#writing.put(writer, i);
      try {
        await this.#client.kv.put(key, value, {}, { timeoutMs: 10_000 });
        this.#ackMs.push(performance.now());
        this.#tookMs.push(performance.now() - startMs);
      } catch (error) {
        const reason = String(error);
        this.errors[reason] = (this.errors[reason] ?? 0) + 1;
      }
    }
  }
}

/** The rows of a store and the order in which to write them. */
export interface Rows {
  readonly count: number;
  readonly valueAt: (number: number) => Buffer;
  /** Returns the number of the `i`th row to write. Defaults to sequential order. */
  readonly rowAt?: (i: number) => number;
}

/** Returns the key of the row with this number. */
export function storeKey(number: number): string {
  return `store/${String(number).padStart(9, '0')}`;
}

/** Writes rows in transactions. Individual puts of small values would take almost an hour. */
export async function writeRows(client: Client, { count, valueAt, rowAt = (i) => i }: Rows): Promise<void> {
  const putsPerTxn = Math.min(100, Math.ceil(100_000 / valueAt(0).length));
  let next = 0;
  const putNext = (): ReturnType<typeof op.put> => {
    const row = rowAt(next++);
    return op.put(storeKey(row), valueAt(row));
  };
  const run = async (): Promise<void> => {
    while (next < count) {
      const success = Array.from({ length: Math.min(putsPerTxn, count - next) }, putNext);
      // Retry, because the leader can change on a busy host.
      for (let isDone = false; !isDone; ) {
        isDone = await client.kv.txn({ success }, { timeoutMs: 30_000 }).then(
          () => true,
          () => false,
        );
      }
    }
  };
  // Limit concurrency, because pending writes are held in memory.
  await Promise.all(Array.from({ length: 8 }, run));
}
