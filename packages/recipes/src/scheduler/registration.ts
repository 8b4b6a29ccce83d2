/** The key that shows that this process declares a schedule. It is attached to the group's lease. */
import { unlessAborted } from '@quorate/base';
import { type Compare, compare, type KeyValue, type Session } from '@quorate/client';
import { isLeaseNotFound, isRejection, system, within } from '@quorate/client/internal';
import type { ScheduleContext } from './context.ts';
import { processPrefix } from './processes.ts';
import { type GroupMember, ScheduleGroup } from './schedule-group.ts';

/** Time allowed for deleting the key and revoking the lease, which otherwise expires. */
const cleanupTimeoutMs = 1_000;

export class Registration {
  readonly id: string;
  readonly key: string;
  readonly #context: ScheduleContext;
  readonly #member: GroupMember;
  readonly #group: ScheduleGroup;
  #writing: Promise<Compare> | undefined;
  /** The session of a put that may still commit. */
  #unresolved: Session | undefined;
  #closing: Promise<void> | undefined;

  constructor(context: ScheduleContext, ttl: number, member: GroupMember) {
    const { hostname, pid, randomUuid } = system();
    this.id = randomUuid();
    this.key = `${processPrefix(context.keys)}${hostname()}-${pid}-${this.id}`;
    this.#context = context;
    this.#member = member;
    this.#group = ScheduleGroup.join(context.db, ttl, member);
  }

  /** Checks the key as it was read. */
  isCurrent(kv: KeyValue | undefined): boolean {
    return kv !== undefined && kv.lease === this.#group.lease;
  }

  /**
   * Resolves with a comparison that holds for as long as the key exists. Concurrent calls share one
   * put. The signal does not cancel it, so that its outcome stays known.
   */
  write(signal: AbortSignal): Promise<Compare> {
    this.#writing ??= this.#put().finally(() => {
      this.#writing = undefined;
    });
    return unlessAborted(this.#writing, signal);
  }

  /** Idempotent, and never rejects. */
  close(): Promise<void> {
    this.#closing ??= this.#delete();
    return this.#closing;
  }

  async #put(): Promise<Compare> {
    const { db, retries } = this.#context;
    const session = await this.#group.session();
    if (this.#closing !== undefined) throw new Error('the schedule is closed');
    try {
      await db.kv.put(this.key, JSON.stringify(retries), { lease: session.lease });
      return compare.lease(this.key, '=', session.lease);
    } catch (error) {
      if (isLeaseNotFound(error)) session.orphan();
      if (!isRejection(error)) this.#unresolved = session;
      throw error;
    }
  }

  async #delete(): Promise<void> {
    const { db } = this.#context;
    const isLast = this.#group.leave(this.#member);
    try {
      await within(db, { timeoutMs: cleanupTimeoutMs }, async (signal) => {
        await unlessAborted(Promise.allSettled([this.#writing]), signal);
        await db.kv.delete(this.key, {}, { signal, retry: 'always' });
        if (isLast) await this.#group.revokeLease({ signal });
      });
      this.#unresolved?.orphan();
    } catch {
      this.#group.abandonLease();
    }
  }
}
