/** A session is a lease that is kept alive. Locks and election candidacies end with it. */
import { inspect } from 'node:util';
import { KvError, type KvErrorCode } from '@quorate/proto';
import { parseCallOptions } from '../calls/call-options.ts';
import { warnOfMilliseconds } from '../calls/ttl-leases.ts';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import { LeaseLostError } from '../common/errors.ts';
import { newLeaseId, programName } from '../common/system.ts';
import { type Limits, limitNames, withDefaultTimeout, within } from '../common/time-limits.ts';
import type { KeepAlive } from '../leases/keep-alive.ts';
import type { Space } from '../space/space.ts';
import type { Contender } from './contender.ts';
import { HeldKeys } from './held-keys.ts';
import { RevivedKeys } from './revived-keys.ts';

/** Options of {@link Session.open}. The timeout and signal apply only to opening the session. */
export interface SessionOptions extends Limits {
  /** TTL in seconds: how long the session's locks outlive a crash of this process. Default: 60. */
  readonly ttl?: number;
  /** An existing lease to use instead of granting a new one. */
  readonly lease?: bigint;
}

/**
 * The session's lease ended while it waited for a lock or an election. Its code is `leaseNotFound`.
 */
export class SessionExpiredError extends KvError {
  constructor() {
    super('leaseNotFound');
    this.name = 'SessionExpiredError';
  }
}

/** The abort reason of {@link Session.done} when the application closed the session. */
export class SessionClosedError extends Error {
  constructor() {
    super('the session is closed');
    this.name = 'SessionClosedError';
  }
}

const ttlDefault = 60;
const sessionNames: OptionTable<SessionOptions> = { ...limitNames, ttl: 'number', lease: true };

/**
 * A lease that is kept alive automatically. Locks and election candidacies belong to a session and
 * end with it, at most `ttl` seconds after this process dies.
 *
 * @example
 * ```ts
 * const session = await Session.open(client, { ttl: 10 });
 * const mutex = new Mutex(session, 'jobs/daily');
 * await mutex.lock();
 * // … unless session.done is aborted
 * await session.close();
 * ```
 */
export class Session implements Contender {
  readonly space: Space;
  readonly lease: bigint;
  /**
   * The host and process id that are stored as the value of this session's locks, such as `web-1,
   * process 4711`.
   */
  readonly owner: string = programName();
  /** @internal */
  readonly revivedKeys: RevivedKeys;
  /** @internal */
  readonly heldKeys: HeldKeys;
  readonly #keepAlive: KeepAlive;
  readonly #done = new AbortController();

  private constructor(space: Space, lease: bigint, keepAlive: KeepAlive, ttlMs: number) {
    this.space = space;
    this.lease = lease;
    this.revivedKeys = new RevivedKeys(this, ttlMs);
    this.heldKeys = new HeldKeys(this, ttlMs, (key) => {
      const cause = new Error(
        `the held key ${inspect(key.toString())} is gone or no longer first, probably after a restore or a recovery`,
      );
      keepAlive.stop();
      this.#done.abort(new LeaseLostError(lease, 'gone', { cause }));
    });
    this.#keepAlive = keepAlive;
    const { lost } = keepAlive;
    if (lost.aborted) this.#done.abort(lost.reason);
    else lost.addEventListener('abort', () => this.#done.abort(lost.reason), { once: true });
  }

  /**
   * Opens a session, and resolves when its lease is known to be alive. Rejects if the grant fails,
   * or with `leaseNotFound` if the given lease does not exist.
   */
  static async open(space: Space, options: SessionOptions = {}): Promise<Session> {
    if (typeof space?.lease?.grant !== 'function')
      throw new TypeError('a session needs a client: Session.open(client)');
    const { ttl = ttlDefault, lease, ...call } = parseOptions('a session', options, sessionNames);
    warnOfMilliseconds('a session', ttl);
    const known = lease === undefined ? await grantLease(space, ttl, call) : await renewLease(space, lease, call);
    const keepAlive = space.lease.keepAlive(known.id, { validUntilMs: known.validUntilMs });
    // A slow response has used up part of the TTL, which is at least a second.
    const ttlMs = Math.max(known.validUntilMs - space.clock.nowMs(), 1_000);
    return new Session(space, known.id, keepAlive, ttlMs);
  }

  /**
   * Aborted when the session ends. The reason is a LeaseLostError, or a SessionClosedError after
   * {@link close} or {@link orphan}. Lock holders must then stop their work immediately, without
   * another call.
   */
  get done(): AbortSignal {
    return this.#done.signal;
  }

  /** True if the lease is certainly alive now. */
  get isAlive(): boolean {
    return !this.done.aborted && this.#keepAlive.isAlive;
  }

  /** Stops renewing the lease without revoking it. Locks remain held until it expires. */
  orphan(): void {
    this.#keepAlive.stop();
    this.#done.abort(new SessionClosedError());
  }

  /**
   * Revokes the lease, which releases all locks. Succeeds if the lease has already ended. If the
   * request fails, the lease expires after its TTL.
   */
  async close(limits: Limits = {}): Promise<void> {
    this.orphan();
    const parsed = parseCallOptions(limits);
    try {
      // Revoking is idempotent.
      const revoke = (call: Limits) => this.space.lease.revoke(this.lease, { ...call, retry: 'always' });
      // Passing the default as the call's timeout would override the client's own.
      if (parsed.timeoutMs !== undefined) await revoke(parsed);
      else await within(this.space, withDefaultTimeout(parsed), (signal) => revoke({ signal }));
    } catch (error) {
      if (!hasCode(error, 'leaseNotFound')) throw error;
    }
  }

  /** Closes the session at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** A lease and the time until which it is known to be alive. */
export interface KnownLease {
  readonly id: bigint;
  readonly validUntilMs: number;
}

/**
 * Grants exactly one lease despite retries, by choosing its id here: members reject a duplicate id.
 * A lease that may have expired before the response arrived is renewed or replaced.
 */
export async function grantLease(space: Space, ttl: number, call: Limits): Promise<KnownLease> {
  for (;;) {
    const id = newLeaseId();
    const sentMs = space.clock.nowMs();
    try {
      const granted = await space.lease.grant(ttl, { id }, { ...call, retry: 'always' });
      const validUntilMs = sentMs + granted.ttl * 1_000;
      if (space.clock.nowMs() < validUntilMs) return { id, validUntilMs };
    } catch (error) {
      // An earlier attempt succeeded, but its response was lost.
      if (!hasCode(error, 'leaseExist')) throw error;
    }
    try {
      return await renewLease(space, id, call);
    } catch (error) {
      if (!hasCode(error, 'leaseNotFound')) throw error;
    }
  }
}

async function renewLease(space: Space, id: bigint, call: Limits): Promise<KnownLease> {
  for (;;) {
    const sentMs = space.clock.nowMs();
    const { ttl } = await space.lease.keepAliveOnce(id, call);
    const validUntilMs = sentMs + ttl * 1_000;
    if (space.clock.nowMs() < validUntilMs) return { id, validUntilMs };
  }
}

function hasCode(error: unknown, code: KvErrorCode): boolean {
  return error instanceof KvError && error.code === code;
}
