/**
 * A cache and a rate limiter that several processes share. An invalidated value is never stored or
 * served again by the process that invalidated it, and every other process eventually drops it.
 * The limiter never allows more than its burst plus its refill.
 */
import { sleep } from '@quorate/base';
import { Cache } from '@quorate/recipes/cache';
import { RateLimiter } from '@quorate/recipes/rate-limiter';
import { chance, pick } from '../../cluster/random.ts';
import { Aborted, type Actor, ClientWorkload, promptMs, timerSlackMs } from './client-workload.ts';

interface Cached {
  readonly id: string;
  /** The version of the source data that the loader read. Undefined for a value from `set`. */
  readonly version?: number;
}

/** An acknowledged `set`, `delete` or `clear`. */
interface Invalidation {
  readonly actor: Actor;
  readonly version: number;
  /** The last revision before the call. */
  readonly revision: number;
  readonly acknowledgedMs: number;
}

/** What is known about one key. */
interface Entry {
  readonly key: string;
  /** The current version of the source data. */
  version: number;
  readonly invalidations: Invalidation[];
  /** The start times of the loaders that are running. */
  readonly loaders: Map<Cached, number>;
  /** The start time of the latest invalidation. */
  invalidatingMs: number;
}

const [valuePrefix, claimPrefix] = ['cache/c/values/', 'cache/c/claims/'];
const bucket = { points: 3, duration: 2 };

export class Caches extends ClientWorkload {
  /**
   * All writes go to the newest key. Any later write would repair a stale copy, so the older keys
   * are only read.
   */
  readonly #entries: Entry[] = [newEntry('0')];
  readonly #newKeyPercent = pick(this.random, [10, 60, 60]);
  readonly #clearPercent = pick(this.random, [0, 0, 15]);
  /** The revision at which each value last reached the cluster, by ID. */
  readonly #stored = new Map<string, number>();
  /** The processes that have not yet been seen to serve current values at the end. */
  readonly #unchecked = new Set<Actor>();
  /** Start times of the calls that the limiter allowed, once per point. */
  readonly #allowedMs: number[] = [];
  /** The calls of the limiter that are in flight, and when the last that was not rejected ended. */
  #consumerCount = 0;
  #consumedMs = Number.NEGATIVE_INFINITY;
  /** When each value expires at the latest. */
  readonly #expiresMs = new Map<string, number>();
  /** The start time of the latest `clear`. */
  #clearingMs = 0;
  readonly #ttl = pick(this.random, [1, 600, 600, 600]);
  readonly #rejected = this.sometimes('the limiter rejects a call', 20);
  readonly #revoked = this.sometimes('a value is invalidated while it loads', 20);
  readonly #overtaken = this.sometimes('a read returns a value that was replaced during the call', 5);

  start(): void {
    this.history.onChange(({ key, value: text, revision }) => {
      if (!key.startsWith(valuePrefix) || text === undefined) return;
      const { value } = JSON.parse(text) as { value: Cached };
      const { invalidations } = this.#entries[Number(key.slice(valuePrefix.length))]!;
      this.#stored.set(value.id, revision);
      this.expect(!this.#isStale(value, invalidations), () => `${value.id} was stored after its invalidation`);
    });
    this.spawn('reader', 2, (actor) => {
      const cache = new Cache<Cached>(actor.space, 'c', { ttl: this.#ttl, onStoreError: () => {} });
      const limiter = new RateLimiter(actor.space, 'l', bucket);
      for (let i = 0; i < 2; i++) this.repeat(actor, 'a cached read', () => this.#get(actor, cache));
      this.repeat(actor, 'an invalidation', () => this.#invalidate(actor, cache), 3_000);
      const consume = (): Promise<void> => this.#consume(actor, limiter);
      this.repeat(actor, 'consuming points', () => this.concurrently(1 + this.random.below(3), consume), 3_000);
      return this.#checkFinalValues(actor, cache);
    });
  }

  protected override missing(): string | undefined {
    if (this.phase !== 'stopped') return undefined;
    if (this.history.under(claimPrefix).length > 0) return 'the claim of a loader to be released';
    const stale = [...this.#unchecked].find(({ process: simProcess }) => simProcess.alive);
    return stale && `${stale.id} to drop an invalidated value`;
  }

  async #get(actor: Actor, cache: Cache<Cached>): Promise<boolean> {
    const loads = chance(this.random, 75);
    const entry = pick(this.random, this.#entries.slice(loads ? -1 : -3));
    const [earlier, startedMs] = [[...entry.invalidations], this.nowMs];
    const value = await (loads
      ? cache.get(entry.key, () => this.#load(actor, entry), this.limits(actor))
      : cache.get(entry.key, this.limits(actor)));
    if (value === undefined) return false;
    this.#overtaken(this.nowMs > startedMs && this.#stored.has(value.id) && !this.#isCurrent(entry, value));
    const isExpired = this.#expiresMs.get(value.id)! + promptMs < startedMs;
    const isUndisturbed = this.calm?.isUndisturbedSince(startedMs - 2 * promptMs) === true;
    this.expect(!isExpired || !isUndisturbed, () => `${actor.id} got ${value.id} after it had expired`);
    const old = earlier.filter(({ acknowledgedMs }) => isUndisturbed && acknowledgedMs + promptMs < startedMs);
    this.expect(!this.#isStale(value, old), () => `${actor.id} got ${value.id} long after its invalidation`);
    const own = earlier.filter((invalidation) => invalidation.actor === actor);
    this.expect(!this.#isStale(value, own), () => `${actor.id} got ${value.id} after invalidating it`);
    return true;
  }

  async #load(actor: Actor, { version, loaders, invalidations, invalidatingMs }: Entry): Promise<Cached> {
    const value = { id: this.newId(actor), version };
    // An invalidation revokes the claim of a loader, which keeps running.
    const revokedMs = Math.max(invalidatingMs, this.#clearingMs) + promptMs / 2;
    const isDuplicate = [...loaders.values()].some(
      (sinceMs) => sinceMs > revokedMs && this.calm?.isUndisturbedSince(sinceMs) === true,
    );
    this.expect(!isDuplicate, () => `${actor.id} loads a value that is already being loaded`);
    loaders.set(value, this.nowMs);
    actor.process.onDeath(() => loaders.delete(value));
    await this.rest(actor, 1_000);
    loaders.delete(value);
    this.#revoked(this.#isStale(value, invalidations));
    this.#expiresMs.set(value.id, this.nowMs + this.#ttl * 1_000);
    if (chance(this.random, 10)) throw new Aborted();
    return value;
  }

  async #invalidate(actor: Actor, cache: Cache<Cached>): Promise<void> {
    const { random } = this;
    if (chance(random, 50)) await this.restForCalls(actor, 1, 500);
    const entry = this.#entries.at(-1)!;
    const invalidation = { actor, version: ++entry.version, revision: this.context.cluster.truth.lastRevision };
    const id = this.newId(actor);
    this.#expiresMs.set(id, this.nowMs + this.#ttl * 1_000);
    entry.invalidatingMs = this.nowMs;
    const isUsed = this.history.live.has(valuePrefix + entry.key) || entry.loaders.size > 0;
    if (isUsed && chance(random, this.#newKeyPercent)) this.#entries.push(newEntry(String(this.#entries.length)));
    if (chance(random, this.#clearPercent)) {
      this.#clearingMs = this.nowMs;
      await cache.clear(this.limits(actor));
    } else if (chance(random, 40)) await cache.set(entry.key, { id }, this.limits(actor));
    else await cache.delete(entry.key, this.limits(actor));
    entry.invalidations.push({ ...invalidation, acknowledgedMs: this.nowMs });
  }

  async #checkFinalValues(actor: Actor, cache: Cache<Cached>): Promise<void> {
    this.#unchecked.add(actor);
    while (this.phase !== 'stopped') await sleep(actor.clock, 250);
    const check = async (entry: Entry): Promise<void> => {
      for (; ; await sleep(actor.clock, 250)) {
        const value = await this.attempt(cache.get(entry.key));
        if (value === undefined || this.#isCurrent(entry, value)) return;
      }
    };
    await Promise.all(this.#entries.map(check));
    this.#unchecked.delete(actor);
  }

  /** Whether a value is the stored one. One that was loaded during an outage never is. */
  #isCurrent({ key }: Entry, { id }: Cached): boolean {
    return this.#stored.has(id) && this.history.live.get(valuePrefix + key)?.revision === this.#stored.get(id);
  }

  #isStale({ id, version = Number.POSITIVE_INFINITY }: Cached, invalidations: readonly Invalidation[]): boolean {
    const revision = this.#stored.get(id) ?? Number.POSITIVE_INFINITY;
    return invalidations.some((one) => version < one.version || revision <= one.revision);
  }

  async #consume(actor: Actor, limiter: RateLimiter): Promise<void> {
    const startedMs = this.nowMs;
    const points = pick(this.random, [1, 1, 1, 2]);
    let isAllowed = true;
    this.#consumerCount++;
    try {
      ({ isAllowed } = await limiter.consume('key', points, this.limits(actor)));
    } finally {
      this.#consumerCount--;
      if (isAllowed) this.#consumedMs = this.nowMs;
    }
    if (!isAllowed) {
      this.#rejected();
      const refilledMs = this.#consumedMs + (1_000 * bucket.duration * points) / bucket.points + promptMs;
      const isWrong = this.#consumerCount === 0 && startedMs > refilledMs && this.isCalm;
      this.expect(!isWrong, () => `the limiter rejected a call of ${actor.id}, although its bucket had refilled`);
      return;
    }
    for (let i = 0; i < points; i++) this.#allowedMs.push(startedMs);
    for (const [i, sinceMs] of this.#allowedMs.sort((a, b) => b - a).entries()) {
      const windowMs = this.nowMs - sinceMs + timerSlackMs;
      const allowedMax = bucket.points * (1 + windowMs / (1_000 * bucket.duration));
      this.expect(i + 1 <= allowedMax, () => `the limiter allowed ${i + 1} points in ${Math.round(windowMs)} ms`);
    }
  }
}

function newEntry(key: string): Entry {
  return { key, version: 0, invalidations: [], loaders: new Map(), invalidatingMs: 0 };
}
