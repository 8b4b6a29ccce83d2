/**
 * Recognizes and deletes the lock and election keys that a restore or forced recovery brings back
 * after their release. The session's renewals would otherwise keep them alive.
 *
 * Invariant: a key counts as revived only if its position is known to have ended, so the live keys
 * of the lease's other users never do. Either of two facts proves that:
 *
 * 1. The session has released the key at that create revision, or at a later one.
 * 2. The key was created before the latest list of the lease's keys, but is not in it.
 *
 * A release is forgotten once the second fact covers it, which bounds the memory.
 */
import { type Key, keyFromBytes, keyToBytes, sleep, unreferenced } from '@quorate/base';
import type { KeyValue } from '@quorate/proto';
import { TxnBatcher } from '../space/txn-batcher.ts';
import type { Contender } from './contender.ts';
import { StrayKeys } from './stray-keys.ts';

const timeoutMs = 5_000;
/** The lease's keys are listed once per TTL, and after this many releases. */
const releasesPerCheck = 4_096;
/** Reached only while the keys cannot be listed. Releases of further keys are then not recorded. */
const releasedMax = 16 * releasesPerCheck;

export class RevivedKeys {
  readonly #session: Contender;
  readonly #ttlMs: number;
  /** The highest create revision at which each key was released. */
  readonly #released = new Map<Key, number>();
  #releaseCount = 0;
  #highestReleased = 0;
  /**
   * `#highestReleased` at the previous check. A list is not linearizable, so it is trusted only up
   * to this revision, which is a whole check old.
   */
  #settledRevision = 0;
  /** Includes every lock key of the lease that was created up to `revision`, and still existed. */
  #list: { readonly keys: ReadonlySet<Key>; readonly revision: number } = { keys: new Set(), revision: 0 };
  #isChecking = false;

  constructor(session: Contender, ttlMs: number) {
    this.#session = session;
    this.#ttlMs = ttlMs;
  }

  /** Records the start of a release. The first one starts the checks. */
  recordRelease(key: Buffer, createRevision: number): void {
    const id = keyFromBytes(key);
    if (this.#released.size < releasedMax || this.#released.has(id)) this.#remember(id, createRevision);
    this.#highestReleased = Math.max(this.#highestReleased, createRevision);
    if (++this.#releaseCount === 1) void this.#checkPeriodically();
    else if (this.#releaseCount % releasesPerCheck === 0) void this.#check();
  }

  /** Returns whether this lock key of the session's lease was released before. */
  has({ key, createRevision }: KeyValue): boolean {
    const id = keyFromBytes(key);
    if (createRevision <= (this.#released.get(id) ?? 0)) return true;
    return createRevision <= this.#list.revision && !this.#list.keys.has(id);
  }

  #remember(id: Key, createRevision: number): void {
    this.#released.set(id, Math.max(createRevision, this.#released.get(id) ?? 0));
  }

  async #checkPeriodically(): Promise<void> {
    const { space, done } = this.#session;
    for (;;) {
      await sleep(unreferenced(space.clock), this.#ttlMs, done);
      if (done.aborted) return;
      await this.#check();
    }
  }

  async #check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    // The next check repeats a failed one.
    await this.#deleteRevived().catch(() => undefined);
    this.#isChecking = false;
  }

  async #deleteRevived(): Promise<void> {
    const { space, lease, done: signal } = this.#session;
    const settledRevision = this.#settledRevision;
    this.#settledRevision = this.#highestReleased;
    const listed = await space.lease.timeToLive(lease, { keys: true }, { timeoutMs, signal });
    const suffix = `/${BigInt.asIntN(64, lease).toString(16)}`;
    const keys = new Set(listed.keys.map((key) => keyFromBytes(key)).filter((id) => id.endsWith(suffix)));
    const suspects = [...keys].filter((id) => this.#released.has(id) || !this.#list.keys.has(id));
    const batcher = new TxnBatcher(space, { signal });
    const reads = await Promise.all(suspects.map((id) => batcher.get(keyToBytes(id), { timeoutMs })));
    const revived = reads.flatMap(({ kvs }) => kvs).filter((kv) => kv.lease === lease && this.has(kv));

    // The new list includes these keys, so it no longer proves that they were released.
    for (const { key, createRevision } of revived) this.#remember(keyFromBytes(key), createRevision);
    const revision = Math.max(this.#list.revision, Math.min(settledRevision, listed.header.revision));
    this.#list = { keys, revision };
    for (const [id, released] of this.#released) if (released <= revision && !keys.has(id)) this.#released.delete(id);
    await Promise.all(revived.map((kv) => StrayKeys.of(this.#session).deleteIfUnused(this.#session, kv)));
  }
}
