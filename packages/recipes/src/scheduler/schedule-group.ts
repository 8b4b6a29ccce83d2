/** The lease and the watches that the schedules of one handle share. */

import { setMaxListeners } from 'node:events';
import { debugAssert } from '@quorate/base';
import { KvError, type Limits, Session, type ValueSpace, type WatchEvent } from '@quorate/client';
import { queuesPrefix } from '../queue/keys.ts';
import { followChanges } from '../shared/changes.ts';
import { scheduleQueuePrefix } from './last-run.ts';

/** One schedule in a group. */
export interface GroupMember {
  /** The prefix of its keys. */
  readonly prefix: string;
  /** Receives the changes under the prefix, possibly twice. */
  onChange(event: WatchEvent): void;
  /** Called when the lease is lost, changes may have been missed, or the handle is closed. */
  wake(): void;
}

const allSchedulesPrefix = queuesPrefix + scheduleQueuePrefix;
/** The shared watch also receives the changes of other applications' schedules, so few do without. */
const ownWatchesMax = 3;

export class ScheduleGroup {
  /** The groups of each handle, by TTL. */
  static readonly #groups = new WeakMap<ValueSpace, Map<number, ScheduleGroup>>();
  readonly #db: ValueSpace;
  readonly #ttl: number;
  readonly #closed = new AbortController();
  readonly #membersByPrefix = new Map<string, Set<GroupMember>>();
  readonly #ownWatches = new Map<string, AbortController>();
  #sharedWatch: 'unused' | 'started' | 'denied' = 'unused';
  #opening: Promise<Session> | undefined;
  #session: Session | undefined;

  private constructor(db: ValueSpace, ttl: number) {
    this.#db = db;
    this.#ttl = ttl;
    setMaxListeners(0, this.#closed.signal);
  }

  static join(db: ValueSpace, ttl: number, member: GroupMember): ScheduleGroup {
    const byTtl = ScheduleGroup.#groups.get(db) ?? new Map<number, ScheduleGroup>();
    const group = byTtl.get(ttl) ?? new ScheduleGroup(db, ttl);
    ScheduleGroup.#groups.set(db, byTtl.set(ttl, group));
    group.#add(member);
    return group;
  }

  /** The current lease, if there is one. */
  get lease(): bigint | undefined {
    return this.#session?.lease;
  }

  /** Resolves with the current session, and opens one if there is none. */
  session(): Promise<Session> {
    this.#opening ??= this.#open().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /** Lets the current lease expire. The members move their keys to a new one. */
  abandonLease(): void {
    this.#session?.orphan();
  }

  /** Returns true for the last member, which must then call {@link revokeLease}. */
  leave(member: GroupMember): boolean {
    const { prefix } = member;
    const members = this.#membersByPrefix.get(prefix)!;
    debugAssert(members.has(member), 'schedule leaves its group twice');
    members.delete(member);
    if (members.size > 0) return false;
    this.#membersByPrefix.delete(prefix);
    this.#ownWatches.get(prefix)?.abort();
    this.#ownWatches.delete(prefix);
    if (this.#membersByPrefix.size > 0) return false;
    ScheduleGroup.#groups.get(this.#db)!.delete(this.#ttl);
    this.#closed.abort(new Error('the schedule is closed'));
    return true;
  }

  async revokeLease(limits: Limits): Promise<void> {
    await this.#session?.close(limits);
  }

  #add(member: GroupMember): void {
    const { prefix } = member;
    debugAssert(!this.#closed.signal.aborted, 'schedule joins a closed group');
    const members = this.#membersByPrefix.get(prefix) ?? new Set();
    this.#membersByPrefix.set(prefix, members.add(member));
    if (this.#sharedWatch === 'started' || this.#ownWatches.has(prefix)) return;
    if (this.#sharedWatch === 'denied' || this.#ownWatches.size < ownWatchesMax) this.#watchOne(prefix);
    else this.#watchAll();
  }

  /** Errors are not reported here, because the member's own requests fail with them too. */
  #watchOne(prefix: string): void {
    const stop = new AbortController();
    this.#ownWatches.set(prefix, stop);
    void followChanges(this.#db, prefix, stop.signal, {
      begin: () => this.#wake([prefix]),
      change: (event) => this.#route(event),
    }).then(() => stop.signal.aborted || this.#wake([prefix]));
  }

  #watchAll(): void {
    this.#sharedWatch = 'started';
    const stop = new AbortController();
    this.#closed.signal.addEventListener('abort', () => stop.abort());
    void followChanges(this.#db, allSchedulesPrefix, stop.signal, {
      begin: () => this.#wake(this.#membersByPrefix.keys()),
      change: (event) => this.#route(event),
      problem: (error) => {
        if (!(error instanceof KvError && error.code === 'permissionDenied')) return;
        stop.abort();
        this.#sharedWatch = 'denied';
        for (const prefix of this.#membersByPrefix.keys()) if (!this.#ownWatches.has(prefix)) this.#watchOne(prefix);
      },
    }).then(() => stop.signal.aborted || this.#wake(this.#membersByPrefix.keys()));
  }

  #route(event: WatchEvent): void {
    const key = event.kv.key.toString();
    const prefix = key.slice(0, key.indexOf('/', allSchedulesPrefix.length) + 1);
    for (const member of this.#membersByPrefix.get(prefix) ?? []) member.onChange(event);
  }

  #wake(prefixes: Iterable<string>): void {
    for (const prefix of prefixes) for (const member of this.#membersByPrefix.get(prefix) ?? []) member.wake();
  }

  async #open(): Promise<Session> {
    const { signal } = this.#closed;
    const session = await Session.open(this.#db, { ttl: this.#ttl, signal });
    if (signal.aborted) session.orphan();
    session.done.throwIfAborted();
    debugAssert(this.#session === undefined, 'group of schedules has two leases');
    this.#session = session;
    session.done.addEventListener('abort', () => {
      this.#session = undefined;
      this.#opening = undefined;
      this.#wake(this.#membersByPrefix.keys());
    });
    return session;
  }
}
