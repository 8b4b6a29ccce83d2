/**
 * Notices that a restore or forced recovery has lost the key of a held lock or election, or has brought back
 * an older one. The session's renewals would otherwise succeed, while another caller acquires the same lock.
 *
 * A key that a client has deleted breaks only its own lock. The store's history tells the two cases apart: it
 * has a deleted key at the revision at which that was last seen. If that revision is compacted, the key counts
 * as lost only if there is another sign of a recovery.
 */
import { type Key, keyFromBytes, sleep, unreferenced } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { mayBeRecovered, type Observation, observe } from '../space/recovery-signs.ts';
import { TxnBatcher } from '../space/txn-batcher.ts';
import type { Contender, QueuePosition } from './contender.ts';
import { readHeldPosition } from './held-position.ts';

interface HeldKey {
  readonly position: QueuePosition;
  /** When the key was last known to exist. */
  seen: Observation;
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

  /** Starts checking a key that existed at `seenRevision`. */
  add(position: QueuePosition, seenRevision: number): void {
    const id = keyFromBytes(position.key);
    if (this.#held.get(id)?.position.revision === position.revision) return;
    this.#held.set(id, { position, seen: observe(this.#session.space, seenRevision) });
    if (!this.#isChecking) void this.#checkPeriodically();
  }

  /** Stops checking a key. A later position under the same key is kept. */
  delete({ key, revision }: QueuePosition): void {
    const id = keyFromBytes(key);
    if (this.#held.get(id)?.position.revision === revision) this.#held.delete(id);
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
    const { position } = held;
    const { state, revision } = await readHeldPosition(batcher, position, { timeoutMs });
    const now = observe(this.#session.space, revision);
    if (state === 'first') {
      held.seen = now;
      return;
    }
    const wasDeleted = state === 'missing' && (await this.#wasDeleted(held, now));
    if (this.#held.get(keyFromBytes(position.key)) !== held) return;
    this.delete(position);
    if (!wasDeleted) this.#onLost(position.key);
  }

  async #wasDeleted({ position, seen }: HeldKey, now: Observation): Promise<boolean> {
    const { space, done: signal } = this.#session;
    try {
      const { kvs } = await space.kv.get(position.key, { revision: seen.revision }, { timeoutMs, signal });
      return kvs[0]?.createRevision === position.revision;
    } catch (error) {
      if (error instanceof KvError && error.code === 'futureRev') return false;
      if (error instanceof KvError && error.code === 'compacted') return !mayBeRecovered(seen, now);
      throw error;
    }
  }
}
