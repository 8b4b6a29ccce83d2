/**
 * Sessions: a lease that is kept alive, with a TTL of 60 seconds unless another is given, and what
 * ends with it, such as locks and candidacies; how its loss is noticed: `keep-alive.ts`.
 */
import { KvError, type KvErrorCode } from '@quorate/proto';
import { checkNames, type OptionTable } from './check-options.ts';
import type { KeepAlive } from './keep-alive.ts';
import type { Space } from './space.ts';
import { newLeaseId, programName } from './system.ts';
import { type Limits, limitNames, withDefaultTimeout, within } from './time-limits.ts';

/** How to open a session; the limits are for opening it. */
export interface SessionOptions extends Limits {
  /** Seconds after the death of this process until others may take what it holds; default 60. */
  readonly ttl?: number;
  /** An existing lease instead of a new one. */
  readonly lease?: bigint;
}

/** The owner of locks and candidacies: a {@link Session}, or a member on behalf of its caller. */
export interface Contender {
  /** Where its keys are. */
  readonly space: Space;
  /** Its keys are bound to this lease. */
  readonly lease: bigint;
  /** Tells people who it is: the value of its locks. Default: none. */
  readonly owner?: string;
  /** Aborted when it must let go of what it holds, and stop waiting. */
  readonly done: AbortSignal;
  /** False when the lease may have ended, for all that is known here. */
  readonly isAlive: boolean;
  /**
   * Waits behind ordinary keys under a lock's name instead of failing, as etcd's Lock service does.
   */
  readonly waitsForAnyKey?: boolean;
}

/** The lease ended while its owner waited for a lock or an election; a `leaseNotFound`. */
export class SessionExpiredError extends KvError {
  constructor() {
    super('leaseNotFound');
    this.name = 'SessionExpiredError';
  }
}

/** The reason of {@link Session.done} when the owner itself closed the session. */
export class SessionClosedError extends Error {
  constructor() {
    super('the session is closed');
    this.name = 'SessionClosedError';
  }
}

const ttlDefault = 60;
const sessionNames: OptionTable<SessionOptions> = { ...limitNames, ttl: 'number', lease: true };

/**
 * A lease that is kept alive. Locks and candidacies belong to a session and end with it, at the
 * latest `ttl` seconds after the death of this process.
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
   * This program, as people find it in the value of its locks: machine and process, such as `web-1,
   * process 4711`.
   */
  readonly owner: string = programName();
  readonly #keepAlive: KeepAlive;
  readonly #done = new AbortController();

  private constructor(space: Space, lease: bigint, keepAlive: KeepAlive) {
    this.space = space;
    this.lease = lease;
    this.#keepAlive = keepAlive;
    const { lost } = keepAlive;
    if (lost.aborted) this.#done.abort(lost.reason);
    else lost.addEventListener('abort', () => this.#done.abort(lost.reason), { once: true });
  }

  /**
   * Resolves when the lease is there and known to live; rejects as grant does, or with
   * leaseNotFound for a given lease.
   */
  static async open(space: Space, options: SessionOptions = {}): Promise<Session> {
    if (typeof space?.lease?.grant !== 'function')
      throw new TypeError('a session needs a client: Session.open(client)');
    checkNames('a session', options, sessionNames);
    const { ttl = ttlDefault, lease, ...call } = options;
    const known = lease === undefined ? await grantLease(space, ttl, call) : await renewLease(space, lease, call);
    const keepAlive = space.lease.keepAlive(known.id, { validUntilMs: known.validUntilMs });
    return new Session(space, known.id, keepAlive);
  }

  /**
   * Aborted when the session is over: the reason is LeaseLostError, or SessionClosedError after
   * {@link close} and {@link orphan}. Holders of locks must stop their work at once then, without
   * another call.
   */
  get done(): AbortSignal {
    return this.#done.signal;
  }

  /** True when the lease lives for sure, now. */
  get isAlive(): boolean {
    return !this.done.aborted && this.#keepAlive.isAlive;
  }

  /** Stops renewing: what is held is held until the lease has run out. */
  orphan(): void {
    this.#keepAlive.stop();
    this.#done.abort(new SessionClosedError());
  }

  /**
   * Ends the lease and with it all that is held; fine when it has ended already. What fails here
   * ends with the lease's time.
   */
  async close(limits: Limits = {}): Promise<void> {
    this.orphan();
    try {
      // Revoking twice is revoking once.
      const revoke = (call: Limits) => this.space.lease.revoke(this.lease, { ...call, retry: 'always' });
      // Not as the limit of the call: that would take the place of the client's own.
      if (limits.timeoutMs !== undefined) await revoke(limits);
      else await within(this.space, withDefaultTimeout(limits), (signal) => revoke({ signal }));
    } catch (error) {
      if (!hasCode(error, 'leaseNotFound')) throw error;
    }
  }
}

/** A lease, and until when it lives for sure. */
interface KnownLease {
  readonly id: bigint;
  readonly validUntilMs: number;
}

/**
 * Grants one lease, however often it has to be asked for: members refuse an id that exists. One
 * that may have ended before the answer came is renewed, or replaced.
 */
async function grantLease(space: Space, ttl: number, call: Limits): Promise<KnownLease> {
  for (;;) {
    const id = newLeaseId();
    const sentMs = space.clock.nowMs();
    try {
      const granted = await space.lease.grant(ttl, { id }, { ...call, retry: 'always' });
      const validUntilMs = sentMs + granted.ttl * 1_000;
      if (space.clock.nowMs() < validUntilMs) return { id, validUntilMs };
    } catch (error) {
      // An attempt that was not answered took effect.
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
