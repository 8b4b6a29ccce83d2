/**
 * Elections: one of several sessions leads, as clientv3/concurrency has it; the order of
 * candidates: `lock-queue.ts`.
 */
import { inspect } from 'node:util';
import {
  type Compare,
  EventEventType,
  type KeyValue,
  KvError,
  type RequestOp,
  type ResponseHeader,
} from '@quorate/proto';
import type { Bytes } from './bytes.ts';
import { toBuffer } from './bytes.ts';
import type { CallOptions } from './call.ts';
import { withStack } from './caller-stack.ts';
import { ClosedError, CompactedError } from './errors.ts';
import { isHeld, patiently, Queue, type QueuePosition } from './lock-queue.ts';
import type { Contender } from './session.ts';
import { type Limits, withDefaultTimeout, within } from './time-limits.ts';
import { compare, op } from './txn.ts';
import type { WatchOptions } from './watch.ts';

/** The current leader of an election, as {@link Election.observe} reports it. */
export interface LeaderUpdate {
  readonly kv: KeyValue;
  /** Of the answer that contained it. */
  readonly header: ResponseHeader;
}

/**
 * An election: one of the sessions that stand in it is the leader.
 *
 * @example
 * ```ts
 * const election = new Election(await Session.open(client), 'scheduler');
 * await election.campaign('host-1');
 * for await (const { kv } of election.observe()) console.log(`${kv.value} leads`);
 * ```
 */
export class Election {
  readonly #session: Contender;
  readonly #queue: Queue;
  #position: QueuePosition | undefined;
  /** Begun to resign: another may be elected, although the answer is still to come. */
  #isLeaving = false;
  #header: ResponseHeader | undefined;

  /** Elections of one name are the same election. */
  constructor(session: Contender, name: Bytes) {
    this.#session = session;
    this.#queue = new Queue(session, name);
  }

  /**
   * Goes on with an election that this session has won before; `leader` is what {@link position} gave.
   */
  static resume(session: Contender, name: Bytes, leader: QueuePosition): Election {
    const election = new Election(session, name);
    election.#position = leader;
    return election;
  }

  /**
   * Key and revision that stand for the leadership; undefined when this session was not elected.
   */
  get position(): QueuePosition | undefined {
    return this.#position;
  }

  /** @deprecated Use {@link position}. */
  get place(): QueuePosition | undefined {
    return this.position;
  }

  /**
   * Of the newest answer to {@link proclaim}, {@link resign}, {@link leader}, or to
   * {@link campaign} when it took its position; undefined before there was one.
   */
  get header(): ResponseHeader | undefined {
    return this.#header;
  }

  /** True while this session is elected as far as is known here, and lives for sure. */
  get isLeader(): boolean {
    return this.#position !== undefined && !this.#isLeaving && this.#session.isAlive;
  }

  /**
   * Stands for election and resolves when elected. Rejects with the signal's reason, a deadline
   * error, what ended the session, or what a call failed with; by then the candidacy is withdrawn.
   */
  async campaign(value: Bytes, limits: Limits = {}): Promise<void> {
    const { space, done } = this.#session;
    const explanation = `the election ${inspect(this.#queue.name)} was not won`;
    await within({ clock: space.clock, others: [done], explanation }, limits, async (signal) => {
      try {
        const position = await this.#queue.take(value, patiently(signal));
        const { key, oldValue } = position;
        if (oldValue !== undefined && !oldValue.equals(toBuffer(value))) {
          // The comparison keeps a delayed attempt from overwriting a later proclamation.
          const replace = op.txn({ compare: [compare.value(key, '=', oldValue)], success: [this.#put(key, value)] });
          await this.#write(position, replace, { ...patiently(signal), retry: 'always' });
        }
        if (!position.isFirst) {
          await this.#queue.waitForTurn(position, signal);
          await this.#queue.mustStand(position, signal);
        }
        this.#position = { key: position.key, revision: position.revision };
        this.#header = position.header;
        this.#isLeaving = false;
      } catch (error) {
        this.#position = undefined;
        await this.#queue.withdraw();
        throw error;
      }
    });
  }

  /**
   * A comparison for transactions: true as long as this session is elected. Throws
   * electionNotLeader when it is not as far as is known here.
   */
  isOwner(): Compare {
    if (this.#position === undefined) throw withStack(new KvError('electionNotLeader'));
    return isHeld(this.#position);
  }

  /**
   * Gives the leader another value without another election. Throws electionNotLeader when this
   * session is not elected.
   */
  async proclaim(value: Bytes, limits: Limits = {}): Promise<void> {
    const position = this.#position;
    if (position === undefined) throw withStack(new KvError('electionNotLeader'));
    await within(this.#session.space, limits, (signal) =>
      this.#write(position, this.#put(position.key, value), { signal }),
    );
  }

  /** Lets another be elected; nothing when this session is not elected. */
  async resign(limits: Limits = {}): Promise<void> {
    const position = this.#position;
    if (position === undefined) return;
    this.#isLeaving = true;
    this.#header = await within(this.#session.space, withDefaultTimeout(limits), (signal) =>
      this.#queue.give(position, { signal }),
    );
    this.#position = undefined;
  }

  /** The leader's key and value. Throws electionNoLeader when there is none. */
  async leader(limits: Limits = {}): Promise<KeyValue> {
    const { kv, header } = await within(this.#session.space, limits, (signal) => this.#look({ signal }));
    this.#header = header;
    if (kv === undefined) throw withStack(new KvError('electionNoLeader'));
    return kv;
  }

  /**
   * The leader now and whenever it or its value changes, in order; a leader of a moment may be left
   * out. Ends by leaving the loop, by the signal, with an error, and without one when the client is
   * closed.
   */
  async *observe({ signal }: { readonly signal?: AbortSignal } = {}): AsyncGenerator<LeaderUpdate, void, undefined> {
    const abort = signal === undefined ? {} : { signal };
    for (let last: KeyValue | undefined; ; ) {
      try {
        const { kv, header } = await this.#look(patiently(signal));
        const found =
          kv === undefined ? await this.#firstPut({ startRevision: header.revision + 1, ...abort }) : { kv, header };
        if (found === undefined) continue;
        const leader = found.kv;
        // A leader may be seen again after compaction. Revisions do not tell: a new leader's may be
        // the older one.
        if (last?.modRevision !== leader.modRevision || !last.key.equals(leader.key)) yield found;
        last = leader;
        const since = Math.max(header.revision, leader.modRevision) + 1;
        for await (const next of this.#puts(leader.key, { startRevision: since, ...abort })) {
          last = next.kv;
          yield next;
        }
      } catch (error) {
        if (error instanceof ClosedError) return;
        if (!(error instanceof CompactedError)) throw error;
      }
    }
  }

  #put(key: Buffer, value: Bytes): RequestOp {
    return op.put(key, value, { lease: this.#session.lease });
  }

  async #write(position: QueuePosition, write: RequestOp, call: CallOptions): Promise<void> {
    const { succeeded, header } = await this.#session.space.kv.txn(
      { compare: [isHeld(position)], success: [write] },
      call,
    );
    this.#header = header;
    if (succeeded) return;
    this.#position = undefined;
    throw withStack(new KvError('electionNotLeader'));
  }

  async #look(call: CallOptions): Promise<{ kv: KeyValue | undefined; header: ResponseHeader }> {
    const { kvs, header } = await this.#session.space.kv.get(
      this.#queue.prefix,
      { prefix: true, sortBy: 'CREATE', order: 'ASCEND', limit: 1 },
      call,
    );
    return { kv: kvs[0], header };
  }

  /** The first candidate; undefined when the client is closed. */
  async #firstPut(options: WatchOptions): Promise<LeaderUpdate | undefined> {
    for await (const { kv, header } of this.#puts(this.#queue.prefix, { prefix: true, noDelete: true, ...options })) {
      // As etcd's: the update may hold later revisions.
      return { kv, header: { ...header, revision: kv.modRevision } };
    }
    return undefined;
  }

  /** What is put, until something is deleted. */
  async *#puts(key: Buffer, options: WatchOptions): AsyncGenerator<LeaderUpdate, void, undefined> {
    for await (const update of this.#session.space.watch(key, options)) {
      if (update.kind !== 'events') continue;
      for (const { type, kv } of update.events) {
        if (type === EventEventType.DELETE) return;
        yield { kv, header: update.header };
      }
    }
  }
}
