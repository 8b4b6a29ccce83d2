/**
 * Limits how often something may happen, counted over all processes.
 *
 * @module rate-limiter
 */

import { inspect } from 'node:util';
import type { Limits, ValueSpace } from '@quorate/client';
import { checkArgumentCount, checkOnly, limitNames, type OptionTable } from '@quorate/client/internal';
import { checkSpace } from './shared/check-space.ts';
import { checkPartName } from './shared/part-name.ts';

/** How much is allowed. */
export interface RateLimiterOptions {
  /** What a key may use at once. */
  readonly points: number;
  /** Seconds in which a key gets all its points back, one after the other. */
  readonly duration: number;
}

/** The result of {@link RateLimiter.consume} or {@link RateLimiter.peek}. */
export interface RateLimit {
  readonly isAllowed: boolean;
  /** What the key may use now. */
  readonly remaining: number;
  /** After how many milliseconds the same call would be allowed; 0 when it was. */
  readonly retryAfterMs: number;
}

const optionNames: OptionTable<RateLimiterOptions> = { points: 'number', duration: 'number' };
/** Leases for a shorter time would not be shared, and each write would need one of its own. */
const ttlMin = 60;
/** So long is a refusal remembered here: others may reset the key. */
const refusalMs = 1_000;
const refusalsMax = 10_000;
/** Times since 1970 in milliseconds have so many decimals in a double. */
const roundingMs = 1e-3;

/** Thrown within an update: a call that is refused writes nothing. */
class Refusal extends Error {
  readonly fullAtMs: number;

  constructor(fullAtMs: number) {
    super('refused');
    this.fullAtMs = fullAtMs;
  }
}

/**
 * Gives every key a bucket of points (a token bucket) that all processes share. A key with a full
 * bucket may use all its points at once, and gets one back every `duration / points` seconds. Calls
 * for one key that meet in a process are one write, and a key that was refused is refused without a
 * call for up to a second, as long as it has no points.
 *
 * @example
 * ```ts
 * const logins = new RateLimiter(db, 'logins', { points: 5, duration: 60 });
 * const { isAllowed, retryAfterMs } = await logins.consume(user);
 * ```
 */
export class RateLimiter {
  readonly #db: ValueSpace;
  readonly #prefix: string;
  readonly #points: number;
  readonly #durationMs: number;
  /** When the buckets of refused keys will be full, and until when that is certain. */
  readonly #refused = new Map<string, { readonly fullAtMs: number; readonly untilMs: number }>();

  /** Limiters of the same name share their keys; they must have the same options. */
  constructor(db: ValueSpace, name: string, options: RateLimiterOptions) {
    checkSpace('a rate limiter', db);
    checkOnly('a rate limiter', options, optionNames);
    this.#db = db;
    this.#prefix = `rate-limiter/${checkPartName('a rate limiter', name)}/`;
    this.#points = aboveZero('points', options.points);
    this.#durationMs = aboveZero('duration', options.duration) * 1_000;
  }

  /**
   * Takes points from a key, if it has that many. After a timeout or an abort, the points may have
   * been taken.
   */
  async consume(key: string, points = 1, options: Limits = {}, ...extra: never[]): Promise<RateLimit> {
    checkArgumentCount('consume(key, points, options)', extra);
    this.#check('consume', points, options);
    const stored = this.#storedKey(key);
    const known = this.#refused.get(stored);
    if (known !== undefined && this.#db.clock.nowMs() < known.untilMs) {
      const limit = this.#limitOf(known.fullAtMs, points);
      if (!limit.isAllowed) return limit;
    }
    let limit: RateLimit | undefined;
    const take = (before = 0): number => {
      limit = this.#limitOf(before, points);
      if (!limit.isAllowed) throw new Refusal(before);
      return this.#within(before) + this.#timeOf(points);
    };
    try {
      await this.#db.json.update<number>(stored, take, { ...options, ttl: Math.max(ttlMin, this.#durationMs / 1_000) });
      this.#refused.delete(stored);
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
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
    this.#check('peek', points, options);
    const fullAtMs = (await this.#db.json.get<number>(this.#storedKey(key), options)) ?? 0;
    return { ...this.#limitOf(fullAtMs, points), remaining: this.#limitOf(fullAtMs, 0).remaining };
  }

  /** Gives a key all its points back. Other processes may reject it for another second. */
  reset(key: string, options?: Limits): Promise<void>;
  /** The form for callbacks: `keys.map(limiter.reset, limiter)`. */
  reset(key: string): Promise<void>;
  async reset(key: string, options: Limits = {}, ...extra: unknown[]): Promise<void> {
    checkArgumentCount('reset(key, options)', extra);
    // `map` and `forEach` pass an index and the array.
    const limits = Array.isArray(extra[0]) ? {} : options;
    checkOnly('reset', limits, limitNames);
    const stored = this.#storedKey(key);
    this.#refused.delete(stored);
    await this.#db.json.delete(stored, limits);
  }

  #check(method: string, points: number, options: Limits): void {
    if (aboveZero('points', points) > this.#points)
      throw new RangeError(`a key never has ${points} points: the limit is ${this.#points}`);
    checkOnly(method, options, limitNames);
    options.signal?.throwIfAborted();
  }

  /** Accepts ids such as numbers, but no value that would put unrelated callers under one key. */
  #storedKey(key: unknown): string {
    const isMissing = key === undefined || key === null || Number.isNaN(key) || typeof key === 'function';
    if (isMissing || (typeof key === 'object' && String(key).startsWith('[object ')))
      throw new TypeError(`the key of a rate limiter must be a string, not ${inspect(key, { depth: 0 })}`);
    return this.#prefix + key;
  }

  /** The answer to a call for a key whose bucket is full at that time, before the call. */
  #limitOf(fullAtMs: number, points: number): RateLimit {
    const missingMs = this.#within(fullAtMs) - this.#db.clock.wallMs();
    const leftMs = this.#durationMs - missingMs - this.#timeOf(points);
    const isAllowed = leftMs >= -roundingMs;
    const remainingMs = isAllowed ? leftMs : this.#durationMs - missingMs;
    const remaining = Math.max(0, Math.floor((remainingMs + roundingMs) / this.#timeOf(1)));
    return { isAllowed, remaining, retryAfterMs: isAllowed ? 0 : Math.ceil(-leftMs) };
  }

  /** No later than an empty bucket is full: a clock that was wrong must not lock a key out. */
  #within(fullAtMs: number): number {
    const nowMs = this.#db.clock.wallMs();
    return Math.min(Math.max(fullAtMs, nowMs), nowMs + this.#durationMs);
  }

  /** How long it takes to get points back. */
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
