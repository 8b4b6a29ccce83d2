/**
 * A lease that the concurrent `withLock` calls of one client share, with the batcher for their
 * keys. It is renewed only while it has users, so it never keeps an idle process alive.
 *
 * A lock's key is reused by later calls, which is safe as long as every write of it has a known
 * outcome. After any other write, the lease is retired: it accepts no new users, the key is deleted
 * repeatedly in case a delayed put recreates it, and the last user revokes the lease.
 */
import type { Timer } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { isRejection } from './error-kinds.ts';
import { LeaseLostError } from './errors.ts';
import type { KeepAlive } from './keep-alive.ts';
import { grantLease, SessionClosedError } from './session.ts';
import type { Space } from './space.ts';
import type { Transaction } from './txn.ts';
import { type BatchedTxnResult, TxnBatcher } from './txn-batcher.ts';

/** A caller that holds or waits for a lock. */
export interface LeaseUser {
  /** Called when the lease is lost. */
  abort(reason: unknown): void;
}

/** Timeout of a write, and of a whole release. */
const timeoutMs = 5_000;
const writeLimits = { timeoutMs };
/** Limits the keys that one revocation or expiry deletes. */
const usersMax = 1_000;
/** Renewals continue this long after the last user, so that a loop does not restart them each time. */
const lingerMs = 20;
const sweepIntervalMs = 1_000;

export class LockLease {
  /** Resolves when {@link id} is set. */
  readonly granted: Promise<void>;
  id = 0n;
  readonly #space: Space;
  readonly #isKept: boolean;
  readonly #users = new Set<LeaseUser>();
  /** Aborted when the lease is lost or closed. */
  readonly #done = new AbortController();
  readonly #batcher: TxnBatcher;
  /** Keys that may exist without a user. */
  readonly #orphans: Buffer[] = [];
  #ttlMs = 0;
  #keepAlive: KeepAlive | undefined;
  /** Set while the lease is not being renewed: its expiry by the monotonic and the wall clock. */
  #idle: { readonly validUntilMs: number; readonly validUntilWallMs: number } | undefined;
  #linger: Timer | undefined;
  #sweep: Timer | undefined;

  /** If `isKept`, the lease outlives its last user, for reuse until it expires. */
  constructor(space: Space, ttl: number, isKept: boolean) {
    const { signal } = this.#done;
    this.#space = space;
    this.#isKept = isKept;
    this.#batcher = new TxnBatcher(space, { signal });
    this.granted = grantLease(space, ttl, { timeoutMs: Number.POSITIVE_INFINITY, signal }).then((lease) => {
      this.id = lease.id;
      this.#ttlMs = lease.validUntilMs - space.clock.nowMs();
      if (!signal.aborted) this.#renew(lease.validUntilMs);
    });
    this.granted.catch((error: unknown) => this.#end(error));
  }

  /** True if the lease is certainly alive now. */
  get isAlive(): boolean {
    return !this.#done.signal.aborted && this.#keepAlive?.isAlive === true;
  }

  /** True if no new key may be attached to the lease. */
  get isRetired(): boolean {
    return this.#orphans.length > 0 || this.#done.signal.aborted;
  }

  get acceptsUsers(): boolean {
    if (this.isRetired || this.#users.size >= usersMax) return false;
    if (this.#idle === undefined) return this.#keepAlive?.isAlive ?? true;
    const { clock } = this.#space;
    const leftMs = Math.min(this.#idle.validUntilMs - clock.nowMs(), this.#idle.validUntilWallMs - clock.wallMs());
    // A lease that is being renewed never has less.
    return leftMs >= (this.#ttlMs * 2) / 3;
  }

  join(user: LeaseUser): void {
    this.#users.add(user);
    this.#linger?.cancel();
    this.#linger = undefined;
    if (this.#idle !== undefined) this.#renew(this.#idle.validUntilMs);
  }

  /**
   * Runs a transaction that puts `key` in the queue `queueId`. Keys of one queue never share a
   * revision, which is their position and their fencing token.
   */
  async enqueue(queueId: string, key: Buffer, txn: Transaction): Promise<BatchedTxnResult> {
    try {
      return await this.#batcher.run(queueId, txn, writeLimits);
    } catch (error) {
      if (!isRejection(error)) this.#orphan(key);
      else if (isLeaseNotFound(error)) this.#end(new LeaseLostError(this.id, 'gone'));
      throw error;
    }
  }

  /**
   * Removes a user and deletes its key, if it may have one. Resolves with true if that deleted the
   * key and the lease lives on. Never rejects, and does not wait if the lease is lost.
   */
  async leave(user: LeaseUser, key: Buffer | undefined): Promise<boolean> {
    const deadlineMs = this.#space.clock.nowMs() + timeoutMs;
    const isDeleted = key !== undefined && this.#outlivesUser && (await this.#delete(key, deadlineMs));
    const isOver = !this.#outlivesUser;
    this.#users.delete(user);
    if (this.#users.size > 0) return isDeleted;
    if (isOver) await this.#close(deadlineMs);
    else this.#linger = this.#space.clock.after(lingerMs, () => this.#pause());
    return isDeleted;
  }

  /** False if the lease is lost, or ends when the next user leaves. */
  get #outlivesUser(): boolean {
    if (this.#done.signal.aborted) return false;
    return this.#users.size > 1 || (this.#isKept && this.id !== 0n && !this.isRetired);
  }

  async #delete(key: Buffer, deadlineMs: number): Promise<boolean> {
    try {
      return await this.#batcher.delete(key, writeLimits);
    } catch {
      this.#orphan(key);
    }
    // The caller may exit next, so retry across a failover now instead of leaving it to the sweep.
    const leftMs = deadlineMs - this.#space.clock.nowMs();
    const call = { timeoutMs: leftMs, retry: 'always', signal: this.#done.signal } as const;
    if (leftMs > 0 && this.#outlivesUser) await this.#space.kv.delete(key, {}, call).catch(() => undefined);
    return false;
  }

  #orphan(key: Buffer): void {
    if (this.#done.signal.aborted || this.#orphans.includes(key)) return;
    if (this.#orphans.push(key) === 1) this.#scheduleSweep();
  }

  #scheduleSweep(): void {
    this.#sweep = this.#space.clock.after(sweepIntervalMs, async () => {
      const failed = (cause: unknown): void => {
        // Only the end of the lease can remove a key that this client may not delete.
        if (isRejection(cause)) this.#end(new LeaseLostError(this.id, 'expired', { cause }));
      };
      await Promise.all(this.#orphans.map((key) => this.#batcher.delete(key, writeLimits).catch(failed)));
      if (!this.#done.signal.aborted) this.#scheduleSweep();
    });
  }

  #renew(validUntilMs: number): void {
    this.#idle = undefined;
    this.#keepAlive = this.#space.lease.keepAlive(this.id, { validUntilMs });
    const { lost } = this.#keepAlive;
    if (lost.aborted) this.#end(lost.reason);
    else lost.addEventListener('abort', () => this.#end(lost.reason), { once: true });
  }

  #pause(): void {
    const { clock } = this.#space;
    const validUntilMs = this.isAlive ? this.#keepAlive!.validUntilMs! : Number.NEGATIVE_INFINITY;
    this.#idle = { validUntilMs, validUntilWallMs: clock.wallMs() + validUntilMs - clock.nowMs() };
    this.#keepAlive!.stop();
  }

  /** Revokes the lease. If that fails, it expires. */
  async #close(deadlineMs: number): Promise<void> {
    const isLost = this.#done.signal.aborted;
    this.#end(new SessionClosedError());
    const leftMs = deadlineMs - this.#space.clock.nowMs();
    if (this.id === 0n || leftMs <= 0) return;
    const revoked = this.#space.lease.revoke(this.id, { timeoutMs: leftMs, retry: 'always' }).catch(() => undefined);
    if (!isLost) await revoked;
  }

  #end(reason: unknown): void {
    if (this.#done.signal.aborted) return;
    this.#done.abort(reason);
    this.#keepAlive?.stop();
    this.#linger?.cancel();
    this.#sweep?.cancel();
    for (const user of this.#users) user.abort(reason);
  }
}

export function isLeaseNotFound(error: unknown): boolean {
  return error instanceof KvError && error.code === 'leaseNotFound';
}
