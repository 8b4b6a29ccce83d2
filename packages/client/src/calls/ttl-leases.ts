/**
 * Manages the leases of keys that are written with a `ttl`. These leases are never renewed; `touch`
 * moves a key to a new one. The first few keys get a lease each and expire on time. When many keys
 * expire at about the same time, they share leases that expire slightly later, because one lease
 * per key would waste the members' memory.
 */
import { inspect } from 'node:util';
import { type Clock, unlessAborted } from '@quorate/base';
import { KvError, Status } from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import { isLeaseNotFound } from '../common/error-kinds.ts';
import { RpcError } from '../common/errors.ts';
import { markWarned, warnOnce } from '../common/listener.ts';
import { within } from '../common/time-limits.ts';
import { type CallOptions, callNames } from './call-options.ts';

/** Maximum fraction of its TTL by which a key may expire late. */
const slackMax = 0.05;
/** Keys get a lease each until this many expire at about the same time. */
const ownMax = 10;
/** Maximum keys per lease. They are all deleted in one step when it expires. */
const keysMax = 1_000;
/** A lease is remembered for this fraction of its TTL, after which no key with a similar TTL expires near it. */
const knownFraction = 2 * slackMax;
/** How often denied writes can replace a shared lease. Otherwise, each forbidden write would cost a lease. */
const denialIntervalMs = 10_000;

const optionNames = Object.keys(callNames) as (keyof CallOptions)[];

/** The part of the Lease service that TTLs need. */
interface LeaseService {
  grant(ttl: number, options: object, call: CallOptions): Promise<{ readonly id: bigint }>;
  revoke(id: bigint, call: CallOptions): Promise<unknown>;
}

interface LeaseClient {
  readonly clock: Clock;
  readonly lease: LeaseService & { readonly shared: SharedLeases };
}

/** A lease that is never renewed. */
export interface SharedLease {
  readonly granted: Promise<bigint>;
  readonly ttlMs: number;
  /**
   * Time until which the lease is certainly alive, on both clocks. The monotonic clock stops while
   * the host is suspended.
   */
  readonly untilMs: number;
  readonly untilWallMs: number;
  /** Maximum number of keys. It is 1 for a lease that is not shared. */
  readonly keysMax: number;
  /** Number of keys that are attached or about to be. */
  keyCount: number;
  /** Until this time, a denied write does not stop its sharing. */
  readonly ignoresDenialsUntilMs: number;
  /** Options of the pending grant, or undefined once it has completed. */
  pendingOptions: CallOptions | undefined;
}

/** The TTL leases of one client. */
export class SharedLeases {
  readonly #clock: Clock;
  /** Leases that can still be chosen or counted, newest first: about ten for each group of similar TTLs. */
  #known: SharedLease[] = [];
  /** When a denied write last stopped the sharing of a lease. */
  #deniedAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns a lease that lives at least `ttl` seconds. A pending grant is shared only by calls with
   * the same options, so that a call with retries never depends on one without.
   */
  take(lease: LeaseService, ttl: number, call: CallOptions): SharedLease {
    const seconds = Math.ceil(ttl);
    const slackSeconds = Math.floor(seconds * slackMax);
    if (slackSeconds === 0) return this.#grant(lease, seconds, call, 1);
    const [ttlMs, slackMs] = [seconds * 1_000, slackSeconds * 1_000];
    const [nowMs, wallMs] = [this.#clock.nowMs(), this.#clock.wallMs()];
    const leftMs = (known: SharedLease): number => Math.min(known.untilMs - nowMs, known.untilWallMs - wallMs);
    const options = sharedOptions(call);
    for (const known of this.#known) {
      // The upper bound is on the whole TTL, because a new leader may have restarted the countdown.
      const fits = leftMs(known) >= ttlMs && known.ttlMs <= ttlMs + slackMs;
      if (fits && known.keyCount < known.keysMax && isSame(known.pendingOptions ?? options, options)) {
        known.keyCount += 1;
        return known;
      }
    }
    const recent = this.#known.filter((known) => leftMs(known) >= (1 - knownFraction) * known.ttlMs);
    const near = recent.filter((known) => Math.abs(leftMs(known) - ttlMs) <= slackMs);
    const isShared = near.reduce((sum, { keyCount }) => sum + keyCount, 0) >= ownMax;
    // The middle of the window also suits slightly shorter TTLs, such as those that count down to a date.
    const made = isShared
      ? this.#grant(lease, seconds + Math.ceil(slackSeconds / 2), options, keysMax)
      : this.#grant(lease, seconds, call, 1);
    const replaced = near.filter(({ keyCount }) => keyCount === keysMax);
    this.#known = [made, ...recent.filter((known) => !replaced.includes(known))];
    return made;
  }

  /** Stops assigning keys to the lease. */
  forget(lease: SharedLease): void {
    this.#known = this.#known.filter((known) => known !== lease);
  }

  /** Stops sharing the lease of a denied write, because it may hold a key that the user can no longer write. */
  noteDenial(lease: SharedLease): void {
    const nowMs = this.#clock.nowMs();
    if (nowMs < lease.ignoresDenialsUntilMs) return;
    this.#deniedAtMs = nowMs;
    this.forget(lease);
  }

  #grant(lease: LeaseService, seconds: number, call: CallOptions, keysMax: number): SharedLease {
    const made: SharedLease = {
      granted: lease.grant(seconds, {}, call).then(({ id }) => id),
      ttlMs: seconds * 1_000,
      untilMs: this.#clock.nowMs() + seconds * 1_000,
      untilWallMs: this.#clock.wallMs() + seconds * 1_000,
      keysMax,
      keyCount: 1,
      ignoresDenialsUntilMs: this.#deniedAtMs + denialIntervalMs,
      pendingOptions: call,
    };
    made.granted.then(
      () => {
        made.pendingOptions = undefined;
      },
      () => this.forget(made),
    );
    return made;
  }
}

/**
 * Returns the options for a shared grant. Each waiting call enforces its own timeout and signal.
 */
function sharedOptions({ signal: _, timeoutMs, ...call }: CallOptions): CallOptions {
  return timeoutMs === undefined ? call : { ...call, timeoutMs: Number.POSITIVE_INFINITY };
}

function isSame(a: CallOptions, b: CallOptions): boolean {
  return a === b || optionNames.every((name) => a[name] === b[name]);
}

/** Throws TypeError unless `ttl` is a positive finite number. */
export function checkTtl(ttl: unknown): void {
  if (typeof ttl === 'number' && ttl > 0 && Number.isFinite(ttl)) return;
  throw new TypeError(`ttl must be a number of seconds above 0, not ${inspect(ttl)}`);
}

/** Checks the `ttl` option of a write. */
export function checkValueTtl(ttl: number): void {
  checkTtl(ttl);
  warnOfMilliseconds('a value', ttl);
}

/**
 * Warns once if `ttl` is a multiple of `stepMs`, but not a round number of hours, days or years.
 */
export function warnOfMilliseconds(what: string, ttl: number, name = 'ttl', stepMs = 1_000): void {
  if (!(ttl >= 1_000)) return;
  const key = `${name} of ${what}`;
  const [hours, days] = [ttl / 3_600, ttl / 86_400];
  // The application computes its TTLs, so a round one is a coincidence.
  if (ttl % 10 !== 0) markWarned(key);
  const isRoundInSeconds = Number.isInteger(days)
    ? days <= 400 || days % 365 === 0
    : Number.isInteger(hours) && days < 2;
  if (ttl % stepMs !== 0 || isRoundInSeconds) return;
  const duration = days >= 2 ? `${Math.round(days)} days` : `${Math.round(ttl / 60)} minutes`;
  warnOnce(`the ${key} is in seconds, so ${ttl} is ${duration}; did you mean ${name}: ${ttl / 1_000}?`, key);
}

/**
 * Calls `write` with a lease for each TTL, and returns its result: whether the leases may be in
 * use. Revokes them only if they are certainly unused, because after a write with an unknown
 * outcome that could delete part of its data.
 */
export async function withTtlLeases(
  space: LeaseClient,
  ttls: ReadonlySet<number>,
  call: CallOptions,
  write: (leases: ReadonlyMap<number, bigint>) => Promise<boolean>,
): Promise<boolean> {
  for (;;) {
    const taken = new Map([...ttls].map((ttl) => [ttl, space.lease.shared.take(space.lease, ttl, call)]));
    let isUsed = false;
    try {
      const leases = new Map<number, bigint>();
      for (const [ttl, lease] of taken) leases.set(ttl, await idOf(space, lease, call));
      isUsed = true;
      isUsed = await write(leases);
      return isUsed;
    } catch (error) {
      // After a retry, a rejection says nothing about the earlier attempts.
      if (isDefiniteFailure(error) && call.retry !== 'always') isUsed = false;
      // A shared lease may have been revoked by another client, or lost when the cluster was wiped.
      const old = [...taken.values()].filter(({ keyCount }) => keyCount > 1);
      // A denied write is not retried, because its own key may be the forbidden one.
      const isDenied = error instanceof KvError && error.code === 'permissionDenied';
      if (isDenied) for (const lease of old) space.lease.shared.noteDenial(lease);
      if (old.length === 0 || !isLeaseNotFound(error)) throw error;
      for (const lease of old) space.lease.shared.forget(lease);
    } finally {
      if (!isUsed) for (const lease of taken.values()) await revokeUnused(space, lease, call);
    }
  }
}

/** Waits for a possibly shared grant, within the call's timeout. */
async function idOf(
  { clock }: LeaseClient,
  { granted, pendingOptions }: SharedLease,
  { timeoutMs, signal }: CallOptions,
): Promise<bigint> {
  if (pendingOptions === undefined && !signal?.aborted) return granted;
  try {
    return await within({ clock }, { timeoutMs, signal }, (end) => unlessAborted(granted, end));
  } catch (error) {
    throw withStack(error);
  }
}

/**
 * Revokes an unused lease. A shared one is kept for the next write, such as a retry after a
 * conflict.
 */
async function revokeUnused({ lease }: LeaseClient, taken: SharedLease, call: CallOptions): Promise<void> {
  if (taken.keysMax > 1) return;
  lease.shared.forget(taken);
  await taken.granted.then((id) => lease.revoke(id, call)).catch(() => undefined);
}

/** Returns true if the error proves that nothing was written. */
function isDefiniteFailure(error: unknown): boolean {
  if (error instanceof KvError) return error.status !== Status.UNAVAILABLE;
  return error instanceof RpcError && !error.sent;
}
