/**
 * Notices that a restore or forced recovery has lost the key of a held lock or election, but kept its
 * lease. The session's renewals would otherwise succeed, while another caller acquires the same lock.
 *
 * Invariant: a missing key counts as lost only if the store's history lacks it at the revision at which it
 * was last seen. A key that a client has deleted is still there, and breaks only its own lock.
 */
import { type Key, keyFromBytes, sleep, unreferenced } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { TxnBatcher } from '../space/txn-batcher.ts';
import type { Contender } from './contender.ts';
import type { Turn } from './key-turns.ts';

interface HeldKey {
  readonly key: Buffer;
  readonly createRevision: number;
  readonly turn: Turn;
  /** The latest revision at which the key is known to have existed. */
  seenRevision: number;
}

const timeoutMs = 5_000;

export class HeldKeys {
  readonly #session: Contender;
  readonly #intervalMs: number;
  readonly #onLost: (key: Buffer) => void;
  readonly #held = new Map<Key, HeldKey>();
  #isChecking = false;

  /** Keys are checked as often as the lease is renewed. */
  constructor(session: Contender, ttlMs: number, onLost: (key: Buffer) => void) {
    this.#session = session;
    this.#intervalMs = ttlMs / 3;
    this.#onLost = onLost;
  }

  add(key: Buffer, createRevision: number, turn: Turn): void {
    this.#held.set(keyFromBytes(key), { key, createRevision, turn, seenRevision: createRevision });
    if (!this.#isChecking) void this.#checkPeriodically();
  }

  /** Stops checking a key. With `createRevision`, a later position under the same key is kept. */
  delete(key: Buffer, createRevision?: number): void {
    const id = keyFromBytes(key);
    if (createRevision === undefined || this.#held.get(id)?.createRevision === createRevision) this.#held.delete(id);
  }

  async #checkPeriodically(): Promise<void> {
    const { space, done: signal } = this.#session;
    this.#isChecking = true;
    while (this.#held.size > 0) {
      await sleep(unreferenced(space.clock), this.#intervalMs, signal);
      if (signal.aborted) return;
      const batcher = new TxnBatcher(space, { signal });
      // A failed read proves nothing, and the next check repeats it.
      await Promise.allSettled(Array.from(this.#held.values(), (held) => this.#check(held, batcher)));
    }
    this.#isChecking = false;
  }

  async #check(held: HeldKey, batcher: TxnBatcher): Promise<void> {
    const { key, createRevision } = held;
    const { kvs, header } = await batcher.get(key, { timeoutMs });
    if (kvs[0]?.createRevision === createRevision) {
      held.seenRevision = header!.revision;
      return;
    }
    const wasDeleted = await this.#isInHistory(held);
    if (this.#held.get(keyFromBytes(key)) !== held) return;
    this.delete(key);
    if (!wasDeleted && !held.turn.isOver) this.#onLost(key);
  }

  async #isInHistory({ key, createRevision, seenRevision: revision }: HeldKey): Promise<boolean> {
    const { space, done: signal } = this.#session;
    try {
      const { kvs } = await space.kv.get(key, { revision }, { timeoutMs, signal });
      return kvs[0]?.createRevision === createRevision;
    } catch (error) {
      if (error instanceof KvError && (error.code === 'compacted' || error.code === 'futureRev')) return false;
      throw error;
    }
  }
}
