/**
 * A model member that follows `decide` against the model store, without a client. It can crash,
 * observe events late, and have a failing program.
 */
import { decide } from '../decide.ts';
import { FailureBackoff } from '../failure-backoff.ts';
import type { GroupKeys } from '../keys.ts';
import { isInLastSecond } from '../observed-lease.ts';
import type { MemberRecord } from '../records.ts';
import { endRole, type ReleasedRole, releaseRole, takeRole, touchRole, writeOwnRecords } from '../transactions.ts';
import { GroupView } from '../view.ts';
import type { ModelStore } from './model-store.ts';

export type Traits = Pick<MemberRecord, 'priority' | 'realm' | 'servesBelow' | 'spareFor'>;

interface Role {
  readonly slot: number;
  readonly token: number;
  /** When the program will have stopped, once it has been told to. */
  stopping?: { readonly untilMs: number; readonly to: string | undefined; readonly ordered: boolean };
}

/** Time that a program takes to stop. */
const stopMs = 300;

export class ModelMember {
  readonly name: string;
  readonly traits: Traits;
  isAlive = true;
  /** When it resumes receiving events. */
  blindUntilMs = 0;
  role: Role | undefined;
  readonly #store: ModelStore;
  readonly #keys: GroupKeys;
  #view: GroupView;
  #seen = 0;
  #backoff = new FailureBackoff();
  #lease: { readonly id: bigint; readonly ttlMs: number; sentMs: number } | undefined;
  #revision = 0;

  constructor(store: ModelStore, keys: GroupKeys, name: string, traits: Traits) {
    this.#store = store;
    this.#keys = keys;
    this.name = name;
    this.traits = traits;
    this.#view = new GroupView(keys);
  }

  /** Simulates SIGKILL of both the member and its program. */
  die(): void {
    this.isAlive = false;
    this.role = undefined;
    this.#lease = undefined;
    this.#view = new GroupView(this.#keys);
    this.#seen = 0;
    this.#backoff = new FailureBackoff();
  }

  /** Simulates a program failure. */
  fail(nowMs: number): void {
    if (this.role === undefined || this.role.stopping !== undefined) return;
    this.#backoff.failed('exit 1', nowMs);
    this.role.stopping = { untilMs: nowMs, to: undefined, ordered: false };
  }

  step(nowMs: number): void {
    if (!this.isAlive) return;
    this.#checkDeadline(nowMs);
    if (nowMs >= this.blindUntilMs) this.#look(nowMs);
    if (this.#view.settings === undefined) return;
    if (this.#lease === undefined) this.#register(nowMs);
    const lease = this.#lease;
    if (lease === undefined) return;
    if (nowMs >= lease.sentMs + lease.ttlMs / 3) {
      if (!this.#store.renew(lease.id, nowMs)) {
        this.#end(nowMs);
        return;
      }
      if (this.role !== undefined && isInLastSecond(lease.sentMs + lease.ttlMs, nowMs))
        this.#store.txn(touchRole({ keys: this.#keys }, this.role));
      lease.sentMs = nowMs;
    }
    if (this.role === undefined) this.#runCheck(nowMs);
    this.#act(lease.id, nowMs);
  }

  /** The program is killed before the lease can expire. */
  #checkDeadline(nowMs: number): void {
    if (this.#lease !== undefined && nowMs + 100 >= this.#lease.sentMs + this.#lease.ttlMs) this.#lose();
  }

  /** Handles a revoked lease: stops the program and records the release. */
  #end(nowMs: number): void {
    const { role } = this;
    if (role !== undefined) {
      role.stopping ??= { untilMs: nowMs + stopMs, to: undefined, ordered: false };
      if (nowMs < role.stopping.untilMs) return;
      this.#store.txn(endRole({ keys: this.#keys }, this.#lastOf(role)));
    }
    this.#lose();
  }

  /** Polls the leases of the active members. */
  #runCheck(nowMs: number): void {
    for (const slot of this.#view.held) {
      const { lease, seen } = this.#view.slot(slot).holder!;
      if (seen.nextMs <= nowMs) seen.observe(this.#store.timeToLive(lease, nowMs));
    }
  }

  #lose(): void {
    this.role = undefined;
    this.#lease = undefined;
  }

  #look(nowMs: number): void {
    const { events } = this.#store;
    this.#view.loaded(nowMs);
    for (; this.#seen < events.length; this.#seen += 1) {
      const { isDelete, kv } = events[this.#seen]!;
      if (isDelete) this.#view.delete(kv.key.toString(), kv.modRevision, nowMs);
      else this.#view.put(kv, nowMs);
    }
  }

  #register(nowMs: number): void {
    if (this.#view.members.has(this.name)) return;
    const ttlMs = this.#view.settings!.failoverDelay * 1_000;
    const id = this.#store.grant(ttlMs, nowMs);
    this.#revision = 0;
    if (!this.#write(id)) return;
    this.#lease = { id, ttlMs, sentMs: nowMs };
    this.#store.put(this.#keys.writes(this.name), {});
  }

  #write(lease: bigint): boolean {
    const request = writeOwnRecords({ keys: this.#keys, name: this.name, lease }, this.#revision, this.#records());
    const succeeded = this.#store.txn(request);
    if (succeeded) this.#revision = this.#store.revision;
    return succeeded;
  }

  #records(): Parameters<typeof writeOwnRecords>[2] {
    const { failures, failing } = this.#backoff;
    const member = { ...this.traits, address: '', since: undefined, failures, failing, knowsPlacement: true };
    const login = { user: '', certificateEndsAt: undefined };
    return { member, known: { ...member, ...login, seenAt: undefined, ended: false } };
  }

  #act(lease: bigint, nowMs: number): void {
    const { role } = this;
    if (role?.stopping !== undefined) {
      if (nowMs >= role.stopping.untilMs) this.#release(lease, role);
      return;
    }
    if (this.#backoff.advance(nowMs)) this.#write(lease);
    const isFailing = this.#backoff.failing !== undefined;
    const decision = decide(this.#view, { name: this.name, held: role, isFailing }, nowMs);
    if (decision.do === 'release' && role !== undefined) {
      role.stopping = { untilMs: nowMs + stopMs, to: decision.to, ordered: decision.why === 'switch' };
    }
    if (decision.do === 'take') this.#take(lease, decision.slot, nowMs);
  }

  #take(lease: bigint, slot: number, nowMs: number): void {
    const last = this.#view.slot(slot).last;
    const record = { address: '', since: undefined, ordered: last?.to === this.name && last.ordered, phase: undefined };
    const author = { keys: this.#keys, name: this.name, lease };
    if (!this.#store.txn(takeRole(author, this.#view, slot, record))) return;
    this.role = { slot, token: this.#store.revision };
    this.#backoff.started(nowMs + this.#view.settings!.failbackDelay * 1_000);
  }

  #lastOf({ slot, token, stopping }: Role): ReleasedRole {
    return { slot, token, name: this.name, to: stopping!.to, ordered: stopping!.ordered, at: undefined };
  }

  #release(lease: bigint, role: Role): void {
    const author = { keys: this.#keys, name: this.name, lease };
    this.#store.txn(releaseRole(author, this.#lastOf(role), this.#records()));
    this.#revision = this.#store.revision;
    this.role = undefined;
    this.#backoff.stopped();
  }
}
