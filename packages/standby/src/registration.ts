/**
 * A member's presence in its group: its lease, its key, and the role that is bound to the same
 * lease. Ends when the lease does.
 */
import type { Answer, CallOptions, Space } from '@quorate/client';
import { isLate } from '@quorate/client/internal';
import type { TxnRequest, TxnResponse } from '@quorate/proto';
import { insist } from './insist.ts';
import type { GroupKeys } from './keys.ts';
import { MemberLease, type MemberLeaseEvents } from './member-lease.ts';
import { type ActiveRecord, type KnownRecord, readMember } from './records.ts';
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

/** Another process is in the group under the same name. */
export class NameTakenError extends Error {
  constructor(name: string, address: string) {
    const where = address === '' ? '' : ` at ${address}`;
    super(`the name ${name} is taken by another process${where}, or by one that has just died`);
    this.name = 'NameTakenError';
  }
}

/** Of a role that was taken. */
export interface TakenRole {
  readonly token: number;
  /** The state that the program saved last. */
  readonly state: Buffer | undefined;
}

/** How long one write may take, with all its attempts. */
const writeMaxMs = 5_000;
/** The first attempt may take this part of the lease's time, each further one twice as long. */
const firstAttempt = 1 / 3;

export class Registration {
  readonly #space: Space;
  readonly #keys: GroupKeys;
  readonly #name: string;
  readonly #events: MemberLeaseEvents;
  readonly #lost = new AbortController();
  #lease: MemberLease;
  /** While it is not known to which of the two the keys are bound, both have to live. */
  #nextLease: MemberLease | undefined;
  /** A role whose program has ended, which the store does not know yet. */
  #ended: ReleasedRole | undefined;
  /** At which the member's key was last written; 0 before. */
  #revision = 0;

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

  /** Rejects with NameTakenError, and with what a call failed with. */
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

  /** Seconds after which others may take over; what the store gave may be more. */
  get ttl(): number {
    return this.#lease.ttl;
  }

  /** Until then no other member can have the role. */
  get deadlineMs(): number {
    return Math.min(this.#lease.deadlineMs, this.#nextLease?.deadlineMs ?? Number.POSITIVE_INFINITY);
  }

  /** Aborted when the lease has ended, or may have. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Writes what the member says of itself. Rejects with NameTakenError. */
  async write(records: OwnRecords): Promise<void> {
    for (;;) {
      const { succeeded, header, responses } = await this.#txn(writeOwnRecords(this.#author, this.#revision, records));
      if (succeeded) {
        this.#revision = header.revision;
        return;
      }
      const found = responses[0]?.responseRange?.kvs[0];
      if (found !== undefined && found.lease !== this.#lease.id)
        throw new NameTakenError(this.#name, readMember(found.value).address);
      // Written by an attempt whose answer was lost, or deleted by another client.
      this.#revision = found?.modRevision ?? 0;
    }
  }

  /**
   * Whether the store has older records of this member than were written last: an attempt that was
   * given up may take effect later than the next one.
   */
  isOutdated(view: GroupView): boolean {
    const own = view.members.get(this.#name);
    return own?.lease === this.#lease.id && own.modRevision > this.#revision;
  }

  /** Undefined when the store is not as `view` has it any more. */
  async take(view: GroupView, slot: number, record: Omit<ActiveRecord, 'name'>): Promise<TakenRole | undefined> {
    const { succeeded, header, responses } = await this.#txn(takeRole(this.#author, view, slot, record));
    const [first, second] = responses.map(({ responseRange }) => responseRange?.kvs[0]);
    if (succeeded) return { token: header.revision, state: first?.value };
    // Taken by an attempt whose answer was lost.
    return first?.lease === this.#lease.id ? { token: first.createRevision, state: second?.value } : undefined;
  }

  /** Writes the record of the role that is held. */
  async writeRole(role: RoleRecord): Promise<void> {
    await this.#txn(writeRole(this.#author, role));
  }

  /** Whether the others are told that the role is still held. Never rejects. */
  touchRole(role: Pick<RoleRecord, 'slot' | 'token'>): Promise<boolean> {
    return this.#txn(touchRole(this.#author, role)).then(
      ({ succeeded }) => succeeded,
      () => false,
    );
  }

  /** Only when the program has ended. Never rejects: {@link end} goes on trying. */
  async release(role: ReleasedRole, records: OwnRecords): Promise<void> {
    this.#ended = role;
    if (this.lost.aborted) return;
    try {
      const { header } = await this.#txn(releaseRole(this.#author, role, records));
      this.#revision = header.revision;
      this.#ended = undefined;
    } catch (error) {
      // Whoever cannot give a role back must not go on renewing the lease that it hangs on.
      this.#lost.abort(error);
    }
  }

  /**
   * Goes on with a lease of `ttl` seconds. False when the store is not as it should be, which the
   * watch will tell; to be tried again, also after an error.
   */
  async changeTtl(ttl: number, records: OwnRecords, role: RoleRecord | undefined): Promise<boolean> {
    const limits = { timeoutMs: writeMaxMs, signal: this.lost };
    if (this.#nextLease === undefined) {
      this.#nextLease = await MemberLease.grant(this.#space, ttl, this.#events, limits);
      this.#follow(this.#nextLease);
      // From now on the shorter of the two counts.
      this.#events.onRenewed();
    }
    const next = this.#nextLease;
    const before = this.#lease;
    const { succeeded, header, responses } = await this.#txn(changeLease(this.#author, records, role, next.id));
    const found = responses[0]?.responseRange?.kvs[0];
    const isChanged = succeeded || found?.lease === next.id;
    this.#nextLease = undefined;
    if (isChanged) {
      this.#lease = next;
      this.#revision = found?.modRevision ?? header.revision;
    }
    void (isChanged ? before : next).end();
    return isChanged;
  }

  /**
   * Leaves the group, `known` being what is left of the member. Keys that the store does not let us
   * delete end with the lease. Never rejects.
   */
  async end(known?: KnownRecord): Promise<void> {
    const isTold = known !== undefined && (await this.#writeEnd(known));
    const leases = this.#nextLease === undefined ? [this.#lease] : [this.#lease, this.#nextLease];
    const ended = Promise.all([this.#endRole(), ...leases.map((lease) => lease.end())]);
    // A store that does not answer is not waited for twice.
    if (isTold) await ended;
  }

  /** Others may take the role sooner than they would without a word. */
  async #endRole(): Promise<void> {
    const { clock, kv } = this.#space;
    if (this.#ended === undefined) return;
    const request = endRole(this.#author, this.#ended);
    await insist(clock, this.ttl, () => kv.txn(request, { timeoutMs: writeMaxMs, retry: 'always' }));
  }

  /** False when the store did not take it. */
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

  /** A write that the store's leader had when it died is never answered, so it is sent again. */
  async #txn(request: Partial<TxnRequest>): Promise<Answer<TxnResponse>> {
    const { clock, kv } = this.#space;
    const untilMs = clock.nowMs() + writeMaxMs;
    for (let attemptMs = this.ttl * 1_000 * firstAttempt; ; attemptMs *= 2) {
      const leftMs = untilMs - clock.nowMs();
      try {
        return await kv.txn(request, { timeoutMs: Math.min(attemptMs, leftMs), signal: this.lost, retry: 'always' });
      } catch (error) {
        if (!isLate(error) || attemptMs >= leftMs) throw error;
      }
    }
  }
}
