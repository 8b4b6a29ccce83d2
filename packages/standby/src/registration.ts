/**
 * A member's presence in its group: its lease, and the member key and role that are attached to it.
 * The registration ends with the lease.
 */
import type { CallOptions, ResponseWithHeader, Space } from '@quorate/client';
import { isLeaseNotFound, isTimeout } from '@quorate/client/internal';
import type { TxnRequest, TxnResponse } from '@quorate/proto';
import type { GroupKeys } from './keys.ts';
import { MemberLease, type MemberLeaseEvents } from './member-lease.ts';
import { OwnWrite } from './own-write.ts';
import { type ActiveRecord, type KnownRecord, readMember } from './records.ts';
import { retryCleanup } from './retry-cleanup.ts';
import { type SavedState, savedStateOf } from './state-writer.ts';
import {
  type Author,
  changeLease,
  endRole,
  leaveGroup,
  type OwnRecords,
  type ReleasedRole,
  type RoleRecord,
  releaseRole,
  takeRole,
  touchRole,
  writeOwnRecords,
  writeRole,
} from './transactions.ts';
import type { GroupView } from './view.ts';

/** Another process is registered in the group under the same name. */
export class NameTakenError extends Error {
  constructor(name: string, address: string) {
    const where = address === '' ? '' : ` at ${address}`;
    super(`the name ${name} is in use by another process${where}, or by one whose lease has not expired yet`);
    this.name = 'NameTakenError';
  }
}

export interface TakenRole {
  readonly token: number;
  readonly saved: SavedState;
}

/** Timeout of a write, including all retries. */
const writeMaxMs = 5_000;
/** Timeout of the first attempt as a fraction of the lease TTL. It doubles with each retry. */
const firstAttempt = 1 / 3;

export class Registration {
  readonly #space: Space;
  readonly #keys: GroupKeys;
  readonly #name: string;
  readonly #events: MemberLeaseEvents;
  readonly #lost = new AbortController();
  #lease: MemberLease;
  /** During a TTL change, the keys may be attached to either lease, so both are kept alive. */
  #nextLease: MemberLease | undefined;
  /** Whether a request to move the keys to the next lease has been sent. */
  #isMoveSent = false;
  /** A role whose program has stopped, but whose release has not been written yet. */
  #ended: ReleasedRole | undefined;
  /** The last write to the member key. Its revision is 0 before the first. */
  #lastWrite = new OwnWrite(0);
  /** The token of the last role that was released. */
  #releasedToken = 0;

  private constructor(
    space: Space,
    { keys, name }: Pick<Author, 'keys' | 'name'>,
    lease: MemberLease,
    events: MemberLeaseEvents,
  ) {
    this.#space = space;
    this.#keys = keys;
    this.#name = name;
    this.#events = events;
    this.#lease = lease;
    this.#follow(lease);
  }

  /** Rejects with NameTakenError, or with the error of a failed call. */
  static async open(
    space: Space,
    who: Pick<Author, 'keys' | 'name'>,
    { ttl, records, signal }: { readonly ttl: number; readonly records: OwnRecords; readonly signal: AbortSignal },
    events: MemberLeaseEvents,
  ): Promise<Registration> {
    const lease = await MemberLease.grant(space, ttl, events, { timeoutMs: writeMaxMs, signal });
    const registration = new Registration(space, who, lease, events);
    try {
      await registration.write(records);
      return registration;
    } catch (error) {
      await registration.end();
      throw error;
    }
  }

  /** The requested lease TTL in seconds. The server may have granted more. */
  get ttl(): number {
    return this.#lease.ttl;
  }

  get isChangingTtl(): boolean {
    return this.#nextLease !== undefined;
  }

  /** The TTL that limits {@link deadlineMs}. It differs from {@link ttl} during a TTL change. */
  get shortestTtl(): number {
    return Math.min(this.ttl, this.#nextLease?.ttl ?? this.ttl);
  }

  /** No other member can acquire the role before this time. */
  get deadlineMs(): number {
    return Math.min(this.#lease.deadlineMs, this.#nextLease?.deadlineMs ?? Number.POSITIVE_INFINITY);
  }

  /** Aborts when the lease has expired or may have. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Writes the member's records. Rejects with NameTakenError. */
  async write(records: OwnRecords): Promise<void> {
    for (;;) {
      const request = writeOwnRecords(this.#author, this.#lastWrite.revision, records);
      const { succeeded, header, responses } = await this.#txn(request).catch((error: unknown) => {
        if (isLeaseNotFound(error)) this.#lost.abort(error);
        throw error;
      });
      if (succeeded) {
        this.#lastWrite = new OwnWrite(header.revision);
        return;
      }
      const found = responses[0]?.responseRange?.kvs[0];
      if (found !== undefined && found.lease !== this.#lease.id)
        throw new NameTakenError(this.#name, readMember(found.value).address);
      // An attempt whose response was lost wrote the key, or another client deleted it.
      this.#lastWrite = new OwnWrite(found?.modRevision ?? 0);
    }
  }

  /**
   * Checks whether the latest records were deleted, or overwritten by stale ones. The latter happens
   * if an attempt that timed out is applied after its retry, or if the cluster is restored.
   */
  isOutdated(view: GroupView): boolean {
    const own = view.members.get(this.#name);
    if (!this.#lastWrite.wasReachedBy(view)) return false;
    return own === undefined || (own.lease === this.#lease.id && own.modRevision !== this.#lastWrite.revision);
  }

  /** Acquires a role. Returns undefined if `view` is out of date. */
  async take(view: GroupView, slot: number, record: Omit<ActiveRecord, 'name'>): Promise<TakenRole | undefined> {
    const { succeeded, header, responses } = await this.#txn(takeRole(this.#author, view, slot, record));
    const [state, writer, holder] = responses.map(({ responseRange }) => responseRange?.kvs[0]);
    const saved = savedStateOf(state, writer);
    if (succeeded) return { token: header.revision, saved };
    if (holder?.lease !== this.#lease.id) return undefined;
    // An earlier attempt may have succeeded although its response was lost.
    if (holder.createRevision > this.#releasedToken) return { token: holder.createRevision, saved };
    // A successor with a higher token may still be running, so the role needs a failover.
    this.abandon(new Error('a role that it had released is held in its name again, as after a restore'));
    return undefined;
  }

  /** Updates the record of the held role, and resolves to the revision of the write. */
  async writeRole(role: RoleRecord): Promise<number> {
    return (await this.#txn(writeRole(this.#author, role))).header.revision;
  }

  /** Rewrites the role's key to show that it is still held. Resolves to false on failure. */
  touchRole(role: Pick<RoleRecord, 'slot' | 'token'>): Promise<boolean> {
    return this.#txn(touchRole(this.#author, role)).then(
      ({ succeeded }) => succeeded,
      () => false,
    );
  }

  /** Call only after the program has stopped. Never rejects, because {@link end} retries. */
  async release(role: ReleasedRole, records: OwnRecords): Promise<void> {
    this.#ended = role;
    this.#releasedToken = role.token;
    if (this.lost.aborted) return;
    try {
      const { header, responses } = await this.#txn(releaseRole(this.#author, role, records));
      // The last operation skips the member key if it was deleted, or has moved to the next lease.
      if (responses.at(-1)?.responseTxn?.succeeded === true) this.#lastWrite = new OwnWrite(header.revision);
      this.#ended = undefined;
    } catch (error) {
      // A member that cannot release its role must let the lease expire.
      this.#lost.abort(error);
    }
  }

  /** Ends the registration without releasing its role, as if the lease had expired. */
  abandon(reason: Error): void {
    this.#lost.abort(reason);
  }

  /**
   * Switches to a new lease of `ttl` seconds. Returns false if the stored keys differ from what was
   * expected. The caller retries in that case, after an error, and while {@link isChangingTtl}.
   *
   * A role stays on its old lease until the new one outlasts `promisedMs`, its latest deadline. A
   * frozen guard, a watchdog or the application may still rely on that deadline.
   */
  async changeTtl(
    ttl: number,
    records: OwnRecords,
    held?: { readonly role: RoleRecord; readonly promisedMs: () => number },
  ): Promise<boolean> {
    const limits = { timeoutMs: writeMaxMs, signal: this.lost };
    const unused = this.#isMoveSent ? undefined : this.#nextLease;
    if (unused !== undefined && unused.ttl !== ttl) {
      this.#nextLease = undefined;
      void unused.end();
    }
    if (this.#nextLease === undefined) {
      if (ttl === this.ttl) return true;
      this.#nextLease = await MemberLease.grant(this.#space, ttl, this.#events, limits);
      this.#follow(this.#nextLease);
      // The earlier of the two deadlines applies from here on.
      this.#events.onRenewed();
    }
    const next = this.#nextLease;
    const before = this.#lease;
    if (held !== undefined && next.deadlineMs < held.promisedMs()) return true;
    this.#isMoveSent = true;
    const { succeeded, header, responses } = await this.#txn(changeLease(this.#author, records, held?.role, next.id));
    const found = responses[0]?.responseRange?.kvs[0];
    const isChanged = succeeded || found?.lease === next.id;
    this.#nextLease = undefined;
    this.#isMoveSent = false;
    if (isChanged) {
      this.#lease = next;
      this.#lastWrite = new OwnWrite(found?.modRevision ?? header.revision);
    } else if (found?.lease !== before.id) {
      // An earlier attempt may have moved the keys to a lease that was then revoked. No retry can succeed.
      this.#lost.abort(new Error('its key was deleted'));
    }
    void (isChanged ? before : next).end();
    return isChanged;
  }

  /**
   * Leaves the group, and stores `known` as the member's final record. Keys that cannot be deleted
   * expire with the lease. Never rejects.
   */
  async end(known?: KnownRecord): Promise<void> {
    const isWritten = known !== undefined && (await this.#writeEnd(known));
    const leases = this.#nextLease === undefined ? [this.#lease] : [this.#lease, this.#nextLease];
    const ended = Promise.all([this.#endRole(), ...leases.map((lease) => lease.end())]);
    // Avoids a second timeout if the cluster is not responding.
    if (isWritten) await ended;
  }

  /** Records the release, so that a standby does not have to wait out the failover delay. */
  async #endRole(): Promise<void> {
    const { clock, kv } = this.#space;
    if (this.#ended === undefined) return;
    const request = endRole(this.#author, this.#ended);
    await retryCleanup(clock, this.ttl, () => kv.txn(request, { timeoutMs: writeMaxMs, retry: 'always' }));
  }

  /** Returns false if the write failed. */
  #writeEnd(known: KnownRecord): Promise<boolean> {
    const call: CallOptions = { timeoutMs: writeMaxMs, retry: 'always' };
    return this.#space.kv.txn(leaveGroup(this.#author, known), call).then(
      () => true,
      () => false,
    );
  }

  get #author(): Author {
    return { keys: this.#keys, name: this.#name, lease: this.#lease.id };
  }

  #follow(lease: MemberLease): void {
    const lost = (): void => {
      if (lease === this.#lease || lease === this.#nextLease) this.#lost.abort(lease.lost.reason);
    };
    if (lease.lost.aborted) lost();
    else lease.lost.addEventListener('abort', lost, { once: true });
  }

  /**
   * Retries on timeout, because a write that was pending on a failed leader never gets a response.
   */
  async #txn(request: Partial<TxnRequest>): Promise<ResponseWithHeader<TxnResponse>> {
    const { clock, kv } = this.#space;
    const untilMs = clock.nowMs() + writeMaxMs;
    for (let attemptMs = this.ttl * 1_000 * firstAttempt; ; attemptMs *= 2) {
      const leftMs = untilMs - clock.nowMs();
      try {
        return await kv.txn(request, { timeoutMs: Math.min(attemptMs, leftMs), signal: this.lost, retry: 'always' });
      } catch (error) {
        if (!isTimeout(error) || attemptMs >= leftMs) throw error;
      }
    }
  }
}
