/** Runs a query again whenever its result may have changed. See docs/internals/collections.md. */
import { sleep, Wakeup } from '@quorate/base';
import { type CallOptions, ClosedError, KvError, RpcError, type WatchEvent } from '@quorate/client';
import {
  callListener,
  closeWhenDropped,
  isCompacted,
  isRejection,
  type KeySpan,
  RangeFollower,
  retryDelayMs,
  singleKeySpan,
  spanHas,
  spanThrough,
} from '@quorate/client/internal';
import type { Index } from './format.ts';
import { rangeOf } from './query.ts';
import { isReadyIn, type Reader } from './reader.ts';
import type { Listing, Parts } from './transaction.ts';
import type { FollowOptions } from './types.ts';

type Results<Value> = AsyncGenerator<Map<string, Value>, void, undefined>;

const readTimeoutMs = 10_000;
const progressIntervalMs = 5_000;
const indexChanged = Symbol('the index is no longer ready');

export class LiveQuery<Value> {
  readonly #parts: Parts<Value>;
  readonly #reader: Reader<Value>;
  readonly #listing: Listing;
  readonly #options: FollowOptions;
  readonly #wakeup = new Wakeup();
  /** Aborted to stop the watches of the current index, with the error that the iterator must handle, if any. */
  #round = new AbortController();
  #isClosed = false;
  #hasProblem = false;

  constructor(parts: Parts<Value>, reader: Reader<Value>, listing: Listing, options: FollowOptions) {
    this.#parts = parts;
    this.#reader = reader;
    this.#listing = listing;
    this.#options = options;
  }

  results(): Results<Value> {
    const results = closeWhenDropped(this.#run());
    const close = results.return.bind(results);
    // A generator would first finish a pending `next`, which may wait forever.
    results.return = (value) => {
      this.#isClosed = true;
      this.#round.abort();
      return close(value);
    };
    return results;
  }

  /** Each further round follows an outage, or a drop or a replacement of the index. */
  async *#run(): Results<Value> {
    const { signal } = this.#options;
    const abort = (): void => this.#round.abort();
    signal?.addEventListener('abort', abort);
    try {
      for (let delayMs = 0; !this.#isClosed; ) {
        signal?.throwIfAborted();
        const round = new AbortController();
        this.#round = round;
        try {
          if (delayMs > 0) await sleep(this.#parts.catalog.db.clock, delayMs, round.signal);
          yield* this.#follow(round);
        } catch (error) {
          round.abort(error);
        } finally {
          round.abort();
        }
        const error: unknown = round.signal.reason;
        if (this.#isClosed || error instanceof ClosedError) return;
        signal?.throwIfAborted();
        delayMs = error === indexChanged || isCompacted(error) ? 0 : retryDelayMs(error);
        if (delayMs > 0) this.#report(error);
      }
    } finally {
      signal?.removeEventListener('abort', abort);
    }
  }

  /** Yields results until the round is aborted. */
  async *#follow(round: AbortController): Results<Value> {
    const { catalog, declared } = this.#parts;
    const { query } = this.#listing;
    const { signal } = round;
    const call = { signal, timeoutMs: readTimeoutMs };
    const index = query.definition && (await declared.whenReady(query.definition, call));
    const whole = rangeOf(catalog.keys, index, query).span;
    // Invariant: if a key of `relevant` has changed since the last query began, `isStale` is or will be set.
    let relevant = whole;
    let isStale = false;
    const changed = (events?: readonly WatchEvent[]): void => {
      isStale ||= events?.some(({ kv }) => spanHas(relevant, kv.key)) ?? true;
      if (isStale) this.#wakeup.notify();
    };
    // A watch rejects an empty range, but must still notice that the handle is closed.
    this.#watch(whole.key.equals(whole.rangeEnd) ? singleKeySpan(whole.key) : whole, round, changed);
    if (index !== undefined) {
      this.#watch(singleKeySpan(Buffer.from(catalog.keys.schema)), round, async () => {
        if (!isReadyIn((await catalog.read(call)).schema, index)) round.abort(indexChanged);
      });
    }
    for (;;) {
      while (!isStale && !signal.aborted) await this.#wakeup.wait(signal);
      if (signal.aborted) return;
      [isStale, relevant] = [false, whole];
      const result = await this.#reader.map(this.#listing, call);
      if (signal.aborted) return;
      const last = result.size === this.#listing.limit ? this.#lastKey(index, result) : undefined;
      if (last !== undefined) relevant = spanThrough(whole, Buffer.from(last), query.reverse);
      this.#report(undefined);
      yield result;
    }
  }

  /** Calls `changed` with the events of a span, and without any at the start and whenever some may have been missed. */
  #watch(
    span: KeySpan,
    round: AbortController,
    changed: (events?: readonly WatchEvent[]) => void | Promise<void>,
  ): void {
    const load = async (call: CallOptions) => {
      const header = await follower.currentHeader(call);
      await changed();
      return header;
    };
    const onProblem = (problem: unknown): void => this.#report(problem);
    const options = { signal: round.signal, onProblem, readTimeoutMs, progressIntervalMs };
    const range = { prefix: span.key, end: span.rangeEnd };
    const follower: RangeFollower = new RangeFollower(
      this.#parts.catalog.db,
      { load, apply: changed },
      { ...options, ...range },
    );
    follower.follow().then(
      () => round.abort(new ClosedError()),
      (error: unknown) => round.abort(error),
    );
  }

  #lastKey(index: Index | undefined, result: Map<string, Value>): string | undefined {
    const { catalog, records } = this.#parts;
    const last = [...result].at(-1)!;
    if (index === undefined) return catalog.keys.record(last[0]);
    const position = records.positionOf(last);
    return position && catalog.keys.entries(index) + position.key;
  }

  /** Reports an outage, or its end if `problem` is undefined. Throws an error that a retry would only repeat. */
  #report(problem: unknown): void {
    if (problem !== undefined && !isOutage(problem)) throw problem;
    if (problem !== undefined || this.#hasProblem) callListener(this.#options.onProblem, problem);
    this.#hasProblem = problem !== undefined;
  }
}

function isOutage(error: unknown): boolean {
  // A restore between two pages of a query can take their revision away.
  if (error instanceof KvError && error.code === 'futureRev') return true;
  return (error instanceof KvError || error instanceof RpcError) && !isRejection(error);
}
