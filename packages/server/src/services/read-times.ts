/**
 * The metric of how long reads took (`etcd_server_range_duration_seconds`). To look at the clock
 * for each would take a tenth as long as the read itself: those that arrive in one turn of the
 * event loop share a look, and so do those answered in one.
 */
import { type Clock, exponentialBuckets, type Histogram, type Meter } from '@quorate/base';
import type { Reply } from '@quorate/rpc';
import { RequestTimes } from '../common/request-times.ts';

/** From 0.1 ms to 53 s, as etcd has them. */
const readingBuckets = exponentialBuckets(0.0001, 2, 20);

export class ReadTimes {
  readonly #clock: Clock;
  readonly #meter: Meter;
  /** Of ranges without what they waited for: done, and failed. */
  readonly #reading: (Histogram | undefined)[] = [];
  readonly #range: RequestTimes;
  readonly #readonlyTxn: RequestTimes;
  /** The beginning of this turn, once it is known. */
  #nowMs: number | undefined;
  /** Those of this turn. */
  #answered: TimedReply<never>[] = [];
  #endIsAwaited = false;
  readonly #onEnd = (): void => this.#endTurn();

  constructor(clock: Clock, meter: Meter) {
    this.#clock = clock;
    this.#meter = meter;
    this.#range = new RequestTimes(meter, 'Range');
    this.#readonlyTxn = new RequestTimes(meter, 'ReadonlyTxn');
  }

  /** In place of `reply`, for a range that arrives now. */
  range<Res>(reply: Reply<Res>): TimedReply<Res> {
    return new TimedReply(reply, this, this.#range);
  }

  /** The same for a transaction that only reads. */
  readonlyTxn<Res>(reply: Reply<Res>): Reply<Res> {
    return new TimedReply(reply, this, this.#readonlyTxn);
  }

  get nowMs(): number {
    this.#nowMs ??= this.#clock.nowMs();
    this.#awaitEnd();
    return this.#nowMs;
  }

  answered(reply: TimedReply<never>): void {
    this.#answered.push(reply);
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
    const answered = this.#answered;
    if (answered.length === 0) return;
    this.#answered = [];
    const nowMs = this.#clock.nowMs();
    // Ranges that were read within this turn share its time.
    const shares = answered.reduce((count, { readSinceMs }) => count + Number(readSinceMs === turnMs), 0);
    for (const { times, sinceMs, readSinceMs, isDone } of answered) {
      times.observe(nowMs - sinceMs, isDone);
      if (readSinceMs === undefined) continue;
      this.#readingOf(isDone).observe((nowMs - readSinceMs) / (readSinceMs === turnMs ? shares : 1) / 1000);
    }
  }

  #readingOf(isDone: boolean): Histogram {
    const known = this.#reading[Number(isDone)];
    if (known !== undefined) return known;
    const labels = { success: String(isDone) };
    const spec = { name: 'etcd_server_range_duration_seconds', help: 'Time spent reading a range, in seconds.', labels };
    const made = this.#meter.histogram(spec, readingBuckets);
    this.#reading[Number(isDone)] = made;
    return made;
  }
}

/** Passes an answer on, and tells that it was given. */
export class TimedReply<Res> implements Reply<Res> {
  readonly times: RequestTimes;
  readonly sinceMs: number;
  readonly takesMessages: boolean;
  /** Undefined before {@link begins}. */
  readSinceMs: number | undefined;
  /** False when it failed. */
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

  /** It waited for all it had to. */
  begins(): void {
    this.readSinceMs = this.#reads.nowMs;
  }

  ok(response: Res): void {
    this.#reads.answered(this);
    this.#reply.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.#reads.answered(this);
    this.#reply.encoded(bytes);
  }

  pieces(pieces: readonly Buffer[]): void {
    this.#reads.answered(this);
    this.#reply.pieces(pieces);
  }

  fail(error: unknown): void {
    this.isDone = false;
    this.#reads.answered(this);
    this.#reply.fail(error);
  }
}
