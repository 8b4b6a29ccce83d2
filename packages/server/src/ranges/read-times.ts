/** Ranges read entirely within this turn split its duration evenly. */
import { type Clock, exponentialBuckets, type Histogram, type Meter } from '@quorate/base';
import type { Reply } from '@quorate/rpc';
import { RequestTimes } from '../common/request-times.ts';

/** The same buckets as etcd, from 0.1 ms to 53 s. */
const readingBuckets = exponentialBuckets(0.0001, 2, 20);

export class ReadTimes {
  readonly #clock: Clock;
  readonly #meter: Meter;
  /** Histograms of range read time, excluding waits. Index 0 is for failures, 1 for successes. */
  readonly #reading: (Histogram | undefined)[] = [];
  readonly #range: RequestTimes;
  readonly #readonlyTxn: RequestTimes;
  /** Cached start time of the current turn. */
  #nowMs: number | undefined;
  /** Replies completed in the current turn. */
  #completed: TimedReply<never>[] = [];
  #endIsAwaited = false;
  readonly #onEnd = (): void => this.#endTurn();

  constructor(clock: Clock, meter: Meter) {
    this.#clock = clock;
    this.#meter = meter;
    this.#range = new RequestTimes(meter, 'Range');
    this.#readonlyTxn = new RequestTimes(meter, 'ReadonlyTxn');
  }

  /** Wraps the `reply` of a range request that has just arrived. */
  range<Res>(reply: Reply<Res>): TimedReply<Res> {
    return new TimedReply(reply, this, this.#range);
  }

  /** Wraps the `reply` of a read-only transaction that has just arrived. */
  readonlyTxn<Res>(reply: Reply<Res>): Reply<Res> {
    return new TimedReply(reply, this, this.#readonlyTxn);
  }

  /** Records a read that neither waited nor needed a request. */
  countLocal(isTxn: boolean, tookMs: number): void {
    (isTxn ? this.#readonlyTxn : this.#range).observe(tookMs, true);
    if (!isTxn) this.#readingOf(true).observe(tookMs / 1000);
  }

  get nowMs(): number {
    this.#nowMs ??= this.#clock.nowMs();
    this.#awaitEnd();
    return this.#nowMs;
  }

  completed(reply: TimedReply<never>): void {
    this.#completed.push(reply);
    this.#awaitEnd();
  }

  #awaitEnd(): void {
    if (this.#endIsAwaited) return;
    this.#endIsAwaited = true;
    this.#clock.soon(this.#onEnd);
  }

  #endTurn(): void {
    const turnMs = this.#nowMs;
    this.#endIsAwaited = false;
    this.#nowMs = undefined;
    const completed = this.#completed;
    if (completed.length === 0) return;
    this.#completed = [];
    const nowMs = this.#clock.nowMs();
    // Ranges read entirely within this turn split its duration evenly.
    const shares = completed.reduce((count, { readSinceMs }) => count + Number(readSinceMs === turnMs), 0);
    for (const { times, sinceMs, readSinceMs, isDone } of completed) {
      times.observe(nowMs - sinceMs, isDone);
      if (readSinceMs === undefined) continue;
      this.#readingOf(isDone).observe((nowMs - readSinceMs) / (readSinceMs === turnMs ? shares : 1) / 1000);
    }
  }

  #readingOf(isDone: boolean): Histogram {
    const known = this.#reading[Number(isDone)];
    if (known !== undefined) return known;
    const labels = { success: String(isDone) };
    const spec = {
      name: 'etcd_server_range_duration_seconds',
      help: 'Time spent reading a range, in seconds.',
      labels,
    };
    const made = this.#meter.histogram(spec, readingBuckets);
    this.#reading[Number(isDone)] = made;
    return made;
  }
}

/** A reply that records its completion before forwarding the response. */
export class TimedReply<Res> implements Reply<Res> {
  readonly times: RequestTimes;
  readonly sinceMs: number;
  readonly takesMessages: boolean;
  /** When reading started. Undefined until {@link startReading} is called. */
  readSinceMs: number | undefined;
  /** False if the request failed. */
  isDone = true;
  readonly #reply: Reply<Res>;
  readonly #reads: ReadTimes;

  constructor(reply: Reply<Res>, reads: ReadTimes, times: RequestTimes) {
    this.#reply = reply;
    this.#reads = reads;
    this.times = times;
    this.sinceMs = reads.nowMs;
    this.takesMessages = reply.takesMessages === true;
  }

  /** Marks the end of waiting and the start of the actual read. */
  startReading(): void {
    this.readSinceMs = this.#reads.nowMs;
  }

  ok(response: Res): void {
    this.#reads.completed(this);
    this.#reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.#reads.completed(this);
    this.#reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.#reads.completed(this);
    this.#reply.pieces(pieces);
  }

  fail(error: unknown): void {
    this.isDone = false;
    this.#reads.completed(this);
    this.#reply.fail(error);
  }
}
