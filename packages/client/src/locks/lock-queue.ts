/**
 * The queue behind locks and elections. Each contender puts a key under a common prefix, attached
 * to its session's lease, and the oldest key is at the front. Each contender watches only its
 * predecessor, so a release wakes a single waiter.
 */
import { inspect } from 'node:util';
import type { Compare, KeyValue, ResponseHeader, TxnResponse } from '@quorate/proto';
import type { ResponseWithHeader } from '../calls/api.ts';
import type { CallOptions } from '../calls/call-options.ts';
import { isUnavailable } from '../calls/call-retry.ts';
import { type Bytes, copyToBuffer, toBuffer } from '../common/bytes.ts';
import { withStack } from '../common/caller-stack.ts';
import { isRejection } from '../common/error-kinds.ts';
import { type Limits, within } from '../common/time-limits.ts';
import { compare, op } from '../kv/txn.ts';
import { scopedCondition } from '../space/op-origins.ts';
import type { Space } from '../space/space.ts';
import { type Contender, oldest, type QueuePosition } from './contender.ts';
import type { HeldKeys } from './held-keys.ts';
import { keyId, Turn } from './key-turns.ts';
import type { RevivedKeys } from './revived-keys.ts';
import { Session } from './session.ts';
import { StrayKeys } from './stray-keys.ts';

/** A newly acquired position and its state at that time. */
export interface Enqueued extends QueuePosition {
  /** The previous value if the session already had this position, otherwise undefined. */
  readonly oldValue: Buffer | undefined;
  /** True if the position is at the front of the queue. */
  readonly isFirst: boolean;
  readonly header: ResponseHeader;
}

/**
 * An ordinary key exists under the name of a lock or an election. Every key under `<name>/` counts
 * as a holder or a waiter, so the lock could not be acquired until that key is deleted.
 */
export class LockNameConflictError extends Error {
  /** The ordinary key. */
  readonly key: string;

  constructor(name: string, key: string) {
    super(
      `cannot use ${inspect(name)} as the name of a lock or an election: the ordinary key ${inspect(key)} is under it; ` +
        `choose a name that holds no data, such as ${inspect(`locks/${name}`)}`,
    );
    this.name = 'LockNameConflictError';
    this.key = key;
  }
}

/** Timeout for deleting the key of a contender that has given up. */
export const withdrawTimeoutMs = 5_000;

/** The queue of all contenders for one name. */
export class Queue {
  readonly #session: Contender;
  /** The name followed by a slash, so that `a` does not match `ab`. */
  readonly #prefix: Buffer;
  readonly key: Buffer;
  /** The last acquired position, or undefined while it is unknown whether there is one. */
  #position: QueuePosition | undefined;
  /** Undefined for a contender whose lease this process does not renew. */
  readonly #strays: StrayKeys | undefined;
  readonly #revived: RevivedKeys | undefined;
  readonly #held: HeldKeys | undefined;
  /** Number of `enqueue` calls in progress. */
  #enqueuing = 0;
  /** The value of the latest `enqueue`. */
  #value: Buffer = Buffer.alloc(0);

  constructor(session: Contender, name: Bytes) {
    if (typeof session?.lease !== 'bigint')
      throw new TypeError('a lock or an election needs a session: Session.open(client)');
    this.#session = session;
    this.#strays = session instanceof Session ? StrayKeys.of(session) : undefined;
    this.#revived = session instanceof Session ? session.revivedKeys : undefined;
    this.#held = session instanceof Session ? session.heldKeys : undefined;
    this.#prefix = Buffer.concat([toBuffer(name), Buffer.from('/')]);
    // Format the id as Go prints an int64 in hex, possibly negative, to match the keys of etcd's
    // clients.
    this.key = Buffer.concat([this.#prefix, Buffer.from(BigInt.asIntN(64, session.lease).toString(16))]);
  }

  /** The name of the lock or election, for error messages. */
  get name(): string {
    return nameOf(this.#prefix);
  }

  get prefix(): Buffer {
    return this.#prefix;
  }

  /** Records that the session already has a position, and returns its turn. A remote client's lease has none. */
  resume(position: QueuePosition): Turn | undefined {
    if (this.#strays === undefined) return undefined;
    this.#strays.use(this.#id, this);
    const turn = Turn.resume(this.#session, this.key, position.revision);
    if (turn !== undefined) this.#held?.add(position, position.revision);
    return turn;
  }

  /** Records that a position was at the front in the response with `header`, and returns its turn. */
  hold(turn: Turn, position: QueuePosition, header: ResponseHeader): Turn {
    this.#held?.add(position, header.revision);
    return turn.hold(position.revision);
  }

  /** Enqueues the session, or finds its existing position. It replaces a released one that a recovery has revived. */
  async enqueue(value: Bytes, limits: CallOptions): Promise<Enqueued> {
    const { key } = this;
    this.#position = undefined;
    this.#value = copyToBuffer(value);
    this.#strays?.use(this.#id, this);
    this.#enqueuing++;
    let response: ResponseWithHeader<TxnResponse>;
    try {
      // A position whose release failed cannot be reused, because that request may still arrive.
      const released = this.#strays?.unfinishedRelease(this.#id);
      if (released !== undefined) await this.release({ key, revision: released }, limits);
      response = await this.#put(this.#value, limits);
      const found = response.responses[0]?.responseRange?.kvs[0];
      if (found !== undefined && this.#revived?.has(found) === true) {
        await this.release({ key, revision: found.createRevision }, limits);
        response = await this.#put(this.#value, limits);
      }
    } finally {
      this.#enqueuing--;
    }
    const mine = response.responses[0]?.responseRange?.kvs[0];
    const revision = mine?.createRevision ?? response.header.revision;
    this.#position = { key, revision };
    const owner = response.responses[1]?.responseRange?.kvs[0];
    if (owner !== undefined) this.#assertContender(owner);
    return {
      key,
      revision,
      oldValue: mine?.value,
      isFirst: owner === undefined || owner.createRevision === revision,
      header: response.header,
    };
  }

  /**
   * Releases a position if it still exists. It never deletes a later one, so it is safe to retry.
   */
  async release(position: QueuePosition, call: CallOptions): Promise<ResponseHeader> {
    const finish = this.#startRelease(position);
    const { header } = await this.#session.space.kv.txn(
      { compare: [isHeld(position)], success: [op.delete(position.key)] },
      { ...call, retry: 'always' },
    );
    finish?.();
    this.#leave(position);
    return header;
  }

  /**
   * Releases a held position, and ends the caller's turn. If the release fails, the next caller or
   * the session completes it.
   */
  async handOver(position: QueuePosition, turn: Turn | undefined, limits: Limits): Promise<ResponseHeader> {
    const { space } = this.#session;
    // An aborted signal prevents the request, and the next caller must still not adopt the position.
    this.#startRelease(position);
    turn?.end();
    try {
      return await within(space, limits, (signal) => this.release(position, { signal }));
    } catch (error) {
      this.#strays?.suspect(this.#session, this.key, this.#value);
      this.#leave(position);
      throw error;
    }
  }

  /**
   * Deletes any key left by an abandoned attempt. If that fails, it is retried in the background.
   */
  async withdraw(): Promise<void> {
    const limit: CallOptions = { timeoutMs: withdrawTimeoutMs };
    let position = this.#position;
    try {
      position ??= await this.#find(limit);
      if (position !== undefined) await this.release(position, limit);
    } catch {
      // The caller reports the original error instead.
      this.#strays?.suspect(this.#session, this.key, this.#value);
    }
    this.#leave(position);
  }

  get #id(): string {
    return keyId(this.#session.space, this.key);
  }

  #startRelease(position: QueuePosition): (() => void) | undefined {
    const { key, revision } = position;
    this.#held?.delete(position);
    this.#revived?.recordRelease(key, revision);
    return this.#strays?.startRelease(keyId(this.#session.space, key), revision);
  }

  /** Creates the key unless it exists. This is idempotent, so it is retried after any outage. */
  async #put(value: Buffer, limits: CallOptions): Promise<ResponseWithHeader<TxnResponse>> {
    const { key } = this;
    const { space, lease } = this.#session;
    const first = op.get(this.#prefix, oldest);
    const touch = this.#strays?.mayDelete ? [op.put(key, '', { ignoreValue: true, ignoreLease: true })] : [];
    const txn = {
      compare: [compare.createRevision(key, '=', 0)],
      success: [op.put(key, value, { lease }), first],
      failure: [op.get(key), first, ...touch],
    };
    if (this.#strays !== undefined) {
      try {
        // If this call succeeds, none of its attempts can be applied later.
        return await space.kv.txn(txn, limits);
      } catch (error) {
        if (!isRejection(error)) this.#strays.suspect(this.#session, key, value);
        if (!isUnavailable(error)) throw error;
      }
    }
    return space.kv.txn(txn, { ...limits, retry: 'always' });
  }

  /** Stops using the key, unless a concurrent `enqueue` may have created it again. */
  #leave(position: QueuePosition | undefined): void {
    const isLatest = this.#position === undefined || this.#position.revision === position?.revision;
    if (isLatest && this.#enqueuing === 0) this.#strays?.leave(this.#id, this);
  }

  /**
   * Looks up the session's position after a `enqueue` whose outcome is unknown. Deleting the key
   * unconditionally instead would let a delayed attempt release a lock that was acquired later.
   */
  async #find(call: CallOptions): Promise<QueuePosition | undefined> {
    const { key } = this;
    // The branch that never runs makes this a write, which cannot overtake the `enqueue` as a read
    // could.
    const { responses } = await this.#session.space.kv.txn(
      { compare: [compare.createRevision(key, '<', 0)], success: [op.delete(key)], failure: [op.get(key)] },
      { ...call, retry: 'always' },
    );
    const mine = responses[0]?.responseRange?.kvs[0];
    return mine === undefined ? undefined : { key, revision: mine.createRevision };
  }

  #assertContender(kv: KeyValue): void {
    if (this.#session.waitsForAnyKey === true || isContender(kv)) return;
    throw withStack(new LockNameConflictError(this.name, kv.key.toString()));
  }
}

/** Returns the name of the lock or election whose queue has this prefix. */
export function nameOf(prefix: Buffer): string {
  return prefix.subarray(0, -1).toString();
}

/** etcd's clients name a contender's key after its lease, in hexadecimal or decimal. */
export function isContender({ key, lease }: KeyValue): boolean {
  if (lease === 0n) return false;
  const name = key.toString('latin1').toLowerCase();
  const ids = [BigInt.asIntN(64, lease), BigInt.asUintN(64, lease)];
  return ids.some((id) => name.endsWith(id.toString(16)) || name.endsWith(id.toString()));
}

/**
 * Returns options without a timeout, for waiters that must survive outages until their session
 * ends.
 */
export function withoutTimeout(signal: AbortSignal | undefined): CallOptions {
  const timeoutMs = Number.POSITIVE_INFINITY;
  return signal === undefined ? { timeoutMs } : { timeoutMs, signal };
}

/** Returns a comparison that is true while the position is held. */
export function isHeld({ key, revision }: QueuePosition): Compare {
  return compare.createRevision(key, '=', revision);
}

/** Like {@link isHeld}, for an application, which may pass it to a transaction in another namespace. */
export function ownerCondition(space: Space, position: QueuePosition): Compare {
  return scopedCondition(space, isHeld(position));
}
