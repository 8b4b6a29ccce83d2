/**
 * Notices that a restore or forced recovery has lost the key of a held lock or election, but kept its
 * lease. The session's renewals would otherwise succeed, while another caller acquires the same lock.
 *
 * A key that a client has deleted breaks only its own lock. The store's history tells the two cases apart: it
 * has a deleted key at the revision at which that was last seen. If that revision is compacted, the key counts
 * as lost only if there is another sign of a recovery.
 */
import { type Key, keyFromBytes, sleep, unreferenced } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { TxnBatcher } from '../space/txn-batcher.ts';
import type { Contender } from './contender.ts';
import type { Turn } from './key-turns.ts';
import type { QueuePosition } from './lock-queue.ts';

interface HeldKey {
  readonly key: Buffer;
  readonly createRevision: number;
  readonly turn: Turn;
  /** When the key was last known to exist. */
  seen: Checkpoint;
}

/** A revision, and the state of the client's connections when it was read. */
interface Checkpoint {
  readonly revision: number;
  readonly dialCount: number;
  readonly storeReplacedAtMs: number;
}

const timeoutMs = 5_000;
/** A recovery raises the revision by more than this, unless the operator chooses the bump. */
const revisionJumpMin = 1_000_000;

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

  /** Starts checking a position that existed at `seenRevision`. */
  add({ key, revision: createRevision }: QueuePosition, turn: Turn, seenRevision: number): void {
    const id = keyFromBytes(key);
    const known = this.#held.get(id);
    if (known?.createRevision === createRevision && known.turn === turn) return;
    this.#held.set(id, { key, createRevision, turn, seen: this.#checkpoint(seenRevision) });
    if (!this.#isChecking) void this.#checkPeriodically();
  }

  /** Stops checking a key. A later position under the same key is kept. */
  delete(key: Buffer, createRevision: number): void {
    const id = keyFromBytes(key);
    if (this.#held.get(id)?.createRevision === createRevision) this.#held.delete(id);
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
    const now = this.#checkpoint(header!.revision);
    if (kvs[0]?.createRevision === createRevision) {
      held.seen = now;
      return;
    }
    const wasDeleted = await this.#wasDeleted(held, now);
    if (this.#held.get(keyFromBytes(key)) !== held) return;
    this.delete(key, createRevision);
    if (!wasDeleted && !held.turn.isOver) this.#onLost(key);
  }

  async #wasDeleted({ key, createRevision, seen }: HeldKey, now: Checkpoint): Promise<boolean> {
    const { space, done: signal } = this.#session;
    try {
      const { kvs } = await space.kv.get(key, { revision: seen.revision }, { timeoutMs, signal });
      return kvs[0]?.createRevision === createRevision;
    } catch (error) {
      if (error instanceof KvError && error.code === 'futureRev') return false;
      if (error instanceof KvError && error.code === 'compacted') return !mayBeRecovered(seen, now);
      throw error;
    }
  }

  #checkpoint(revision: number): Checkpoint {
    const { dialCount, atMs } = this.#session.space.kv.storeReplacement;
    return { revision, dialCount, storeReplacedAtMs: atMs };
  }
}

/** The responses in a batch have no cluster ID or Raft term to compare. */
function mayBeRecovered(before: Checkpoint, now: Checkpoint): boolean {
  const hasReconnected = now.dialCount !== before.dialCount || now.storeReplacedAtMs !== before.storeReplacedAtMs;
  return hasReconnected || now.revision - before.revision >= revisionJumpMin;
}
