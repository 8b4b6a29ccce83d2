/**
 * A distributed token-bucket rate limiter.
 *
 * @module rate-limiter
 */

import { inspect } from 'node:util';
import type { Limits, ValueSpace } from '@quorate/client';
import {
  checkArgumentCount,
  jsonCodec,
  limitNames,
  type OptionTable,
  parseOptions,
  ValueUpdates,
  warnOfMilliseconds,
} from '@quorate/client/internal';
import { callLimits } from './shared/call-limits.ts';
import { checkName } from './shared/check-name.ts';
import { checkSpace } from './shared/check-space.ts';

/** Options of a rate limiter. */
export interface RateLimiterOptions {
  /** Bucket capacity: the points that a key can consume in one burst. */
  readonly points: number;
  /** Seconds in which an empty bucket refills. */
  readonly duration: number;
}

/** The result of {@link RateLimiter.consume} or {@link RateLimiter.peek}. */
export interface RateLimit {
  readonly isAllowed: boolean;
  /** Points that the key has left. */
  readonly remaining: number;
  /** Milliseconds until the same call would be allowed, or 0 if it was allowed. */
  readonly retryAfterMs: number;
}

const optionNames: OptionTable<RateLimiterOptions> = { points: 'number', duration: 'number' };
/** Minimum TTL of a key. Shorter leases would not be shared, so each write would need its own. */
const ttlMin = 60;
/**
 * How long a rejection is cached locally. It is short because another process may reset the key.
 */
const refusalMs = 1_000;
const refusalsMax = 10_000;
/** Absorbs the rounding error of Unix times in milliseconds, stored as doubles. */
const roundingMs = 1e-3;

/** All limiters of a client batch their writes together. */
const updatesByDb = new WeakMap<ValueSpace, ValueUpdates<unknown>>();

/** Aborts an update, so that a rejected call writes nothing. */
class LimitExceeded extends Error {
  readonly fullAtMs: number;

  constructor(fullAtMs: number) {
    super('refused');
    this.fullAtMs = fullAtMs;
  }
}

/**
 * Gives each key a token bucket that all processes share. A key can consume all its points in a
 * burst, and regains one every `duration / points` seconds. Each process batches concurrent calls
 * into one read and one write, and caches a rejection for up to a second.
 *
 * After you shorten `duration` or correct a clock, a key waits at most one `duration` for its next
 * point.
 *
 * @example
 * ```ts
 * const logins = new RateLimiter(db, 'logins', { points: 5, duration: 60 });
 * const { isAllowed, retryAfterMs } = await logins.consume(user);
 * ```
 */
export class RateLimiter {
  readonly #db: ValueSpace;
  readonly #updates: ValueUpdates<unknown>;
  readonly #prefix: string;
  readonly #points: number;
  readonly #durationMs: number;
  /** Cached rejections: when each bucket will be full, and when that information expires. */
  readonly #refused = new Map<string, { readonly fullAtMs: number; readonly untilMs: number }>();

  /** Limiters with the same name share their buckets and must have the same options. */
  constructor(db: ValueSpace, name: string, options: RateLimiterOptions) {
    checkSpace('a rate limiter', db);
    const { points, duration } = parseOptions('a rate limiter', options, optionNames);
    this.#db = db;
    this.#updates = updatesByDb.get(db) ?? new ValueUpdates(db, jsonCodec, { batchesKeys: true });
    updatesByDb.set(db, this.#updates);
    this.#prefix = `rate-limiter/${checkName('a rate limiter', name)}/`;
    this.#points = aboveZero('points', points);
    this.#durationMs = aboveZero('duration', duration) * 1_000;
    warnOfMilliseconds('a rate limiter', duration, 'duration');
  }

  /**
   * Consumes points if the key has enough. After a timeout or an abort, they may have been
   * consumed.
   */
  async consume(key: string, points = 1, options: Limits = {}, ...extra: never[]): Promise<RateLimit> {
    checkArgumentCount('consume(key, points, options)', extra);
    const limits = this.#parseCall('consume', points, options);
    const stored = this.#storedKey(key);
    const known = this.#refused.get(stored);
    if (known !== undefined && this.#db.clock.nowMs() < known.untilMs && !this.#isObsolete(known.fullAtMs)) {
      const limit = this.#limitOf(known.fullAtMs, points);
      if (!limit.isAllowed) return limit;
    }
    let limit: RateLimit | undefined;
    const take = (value: unknown): number => {
      const before = (value ?? 0) as number;
      const fullAtMs = this.#corrected(before);
      limit = this.#limitOf(fullAtMs, points);
      if (limit.isAllowed) return Math.max(fullAtMs, this.#db.clock.wallMs()) + this.#timeOf(points);
      if (fullAtMs === before) throw new LimitExceeded(before);
      return fullAtMs;
    };
    try {
      await this.#update(stored, take, limits);
      this.#refused.delete(stored);
    } catch (error) {
      if (!(error instanceof LimitExceeded)) throw error;
      this.#remember(stored, error.fullAtMs);
    }
    return limit!;
  }

  /**
   * Reads a key's limit without consuming: `remaining` is what the key has now, and `isAllowed` and
   * `retryAfterMs` are what {@link consume} would return for `points`.
   */
  async peek(key: string, points = 1, options: Limits = {}, ...extra: never[]): Promise<RateLimit> {
    checkArgumentCount('peek(key, points, options)', extra);
    const limits = this.#parseCall('peek', points, options);
    const stored = this.#storedKey(key);
    const read = (await this.#db.json.get<number>(stored, limits)) ?? 0;
    // Some callers consume only after `peek` allows it. They may lack the permission to write.
    const fullAtMs = this.#isObsolete(read)
      ? await this.#update(stored, (value) => this.#corrected((value ?? 0) as number), limits).catch(() => read)
      : read;
    return { ...this.#limitOf(fullAtMs, points), remaining: this.#limitOf(fullAtMs, 0).remaining };
  }

  /** Refills a key's bucket. Other processes may keep rejecting the key for up to a second. */
  reset(key: string, options?: Limits): Promise<void>;
  async reset(key: string, options: Limits = {}, ...extra: unknown[]): Promise<void> {
    const limits = callLimits('reset(key, options)', options, extra);
    const stored = this.#storedKey(key);
    this.#refused.delete(stored);
    await this.#db.json.delete(stored, limits);
  }

  #update(stored: string, change: (value: unknown) => number, limits: Limits): Promise<number> {
    const ttl = Math.max(ttlMin, this.#durationMs / 1_000);
    return this.#updates.update(stored, change, { ...limits, ttl }) as Promise<number>;
  }

  #parseCall(method: string, points: number, options: Limits): Limits {
    if (aboveZero('points', points) > this.#points)
      throw new RangeError(`cannot consume ${points} points: the limit is ${this.#points}`);
    const limits = parseOptions(method, options, limitNames);
    limits.signal?.throwIfAborted();
    return limits;
  }

  /** Accepts ids such as numbers, but no value that would put unrelated callers under one key. */
  #storedKey(key: unknown): string {
    const isMissing = key === undefined || key === null || Number.isNaN(key) || typeof key === 'function';
    if (isMissing || (typeof key === 'object' && String(key).startsWith('[object ')))
      throw new TypeError(`the key of a rate limiter must be a string, not ${inspect(key, { depth: 0 })}`);
    return this.#prefix + key;
  }

  /** Computes the result of a call from the time at which the bucket would otherwise be full. */
  #limitOf(fullAtMs: number, points: number): RateLimit {
    const missingMs = Math.max(0, fullAtMs - this.#db.clock.wallMs());
    const leftMs = this.#durationMs - missingMs - this.#timeOf(points);
    const isAllowed = leftMs >= -roundingMs;
    const remainingMs = isAllowed ? leftMs : this.#durationMs - missingMs;
    const remaining = Math.max(0, Math.floor((remainingMs + roundingMs) / this.#timeOf(1)));
    return { isAllowed, remaining, retryAfterMs: isAllowed ? 0 : Math.ceil(-leftMs) };
  }

  /**
   * Returns true if a key would wait longer than `duration` for one point, so the time comes from a
   * longer `duration` or a wrong clock. A smaller excess is waited out: it may be clock skew, and a
   * host that lags would refill the bucket with every correction.
   */
  #isObsolete(fullAtMs: number): boolean {
    const skewMaxMs = Math.max(0, this.#durationMs - this.#timeOf(1));
    return fullAtMs - this.#db.clock.wallMs() > this.#durationMs + skewMaxMs + roundingMs;
  }

  /** Replaces an obsolete time with that of an empty bucket, which refills only once it is stored. */
  #corrected(fullAtMs: number): number {
    return this.#isObsolete(fullAtMs) ? this.#db.clock.wallMs() + this.#durationMs : fullAtMs;
  }

  /** Returns the milliseconds that it takes to regain the points. */
  #timeOf(points: number): number {
    return (points * this.#durationMs) / this.#points;
  }

  #remember(key: string, fullAtMs: number): void {
    this.#refused.delete(key);
    this.#refused.set(key, { fullAtMs, untilMs: this.#db.clock.nowMs() + refusalMs });
    if (this.#refused.size <= refusalsMax) return;
    const [oldest] = this.#refused.keys();
    this.#refused.delete(oldest!);
  }
}

function aboveZero(name: string, value: number): number {
  if (Number.isFinite(value) && value > 0) return value;
  throw new TypeError(`${name} must be a number above 0, not ${inspect(value)}`);
}
