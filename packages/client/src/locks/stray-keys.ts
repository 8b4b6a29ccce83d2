/**
 * Deletes the lock and election keys that delayed requests create. Without exactly-once writes, a
 * request whose outcome was unknown may be applied after its caller has released the lock. No
 * comparison can prevent that, and the key would block the lock until the session ends. Also
 * tracks the keys that a delayed release may still delete, and completes those releases.
 */
import { type Clock, sleep } from '@quorate/base';
import type { KeyValue } from '@quorate/proto';
import { compare, op } from '../kv/txn.ts';
import type { Space } from '../space/space.ts';
import type { Contender } from './contender.ts';
import { keyId } from './key-turns.ts';

/** TCP gives up on a segment after about this long. */
const delayMaxMs = 15 * 60_000;
/** Checks start at this interval, and slow down as a delayed request becomes less likely. */
const intervalMinMs = 1_000;
const timeoutMs = 5_000;

/** A key that a delayed request may create. */
interface Suspect {
  readonly values: Buffer[];
  sinceMs: number;
}

/** The keys of one lease. Sessions of one process that have the same lease share them. `id` is a {@link keyId}. */
export class StrayKeys {
  static readonly #byClock = new WeakMap<Clock, Map<bigint, StrayKeys>>();
  static readonly #bySession = new WeakMap<Contender, StrayKeys>();
  /** The handles that hold, wait for or are writing each key. */
  readonly #users = new Map<string, Set<object>>();
  readonly #suspects = new Map<string, Suspect>();
  /** The create revision of each key whose release has started, but is not known to be applied. */
  readonly #releases = new Map<string, number>();
  #sessionCount = 0;
  #unsettledDeletes = 0;

  static of(session: Contender): StrayKeys {
    const known = StrayKeys.#bySession.get(session);
    if (known !== undefined) return known;
    const { space, lease, done } = session;
    const byLease = StrayKeys.#byClock.get(space.clock) ?? new Map<bigint, StrayKeys>();
    const keys = byLease.get(lease) ?? new StrayKeys();
    StrayKeys.#bySession.set(session, keys);
    if (done.aborted) return keys;
    StrayKeys.#byClock.set(space.clock, byLease.set(lease, keys));
    keys.#sessionCount++;
    done.addEventListener('abort', () => --keys.#sessionCount === 0 && byLease.delete(lease), { once: true });
    return keys;
  }

  /**
   * True while a delete may still be applied. A caller that adopts an existing key must then modify
   * it, which makes that delete fail.
   */
  get mayDelete(): boolean {
    return this.#unsettledDeletes > 0;
  }

  /** Protects a key from deletion until {@link leave}. */
  use(id: string, user: object): void {
    this.#users.set(id, (this.#users.get(id) ?? new Set()).add(user));
  }

  leave(id: string, user: object): void {
    const users = this.#users.get(id);
    if (users?.delete(user) === true && users.size === 0) this.#users.delete(id);
  }

  /** Returns the create revision of the key if a release may still delete it. */
  unfinishedRelease(id: string): number | undefined {
    return this.#releases.get(id);
  }

  /** Records the start of a release. The returned function records that it was applied. */
  startRelease(id: string, revision: number): () => void {
    this.#releases.set(id, Math.max(revision, this.#releases.get(id) ?? 0));
    return () => {
      if (this.#releases.get(id) === revision) this.#releases.delete(id);
    };
  }

  /** Completes the key's release, and deletes it whenever it has this value and no user, until the session ends. */
  suspect(session: Contender, key: Buffer, value: Buffer): void {
    const id = keyId(session.space, key);
    const known = this.#suspects.get(id);
    const suspect = known ?? { values: [], sinceMs: 0 };
    suspect.sinceMs = session.space.clock.nowMs();
    if (!suspect.values.some((other) => other.equals(value))) suspect.values.push(value);
    if (known !== undefined) return;
    this.#suspects.set(id, suspect);
    void this.#sweep(session, key, suspect).finally(() => this.#suspects.delete(id));
  }

  /** Deletes this version of a key, unless the key has a user. */
  async deleteIfUnused({ space, done }: Contender, { key, modRevision }: KeyValue): Promise<void> {
    if (this.#isUsed(space, key)) return;
    const txn = { compare: [compare.modRevision(key, '=', modRevision)], success: [op.delete(key)] };
    this.#unsettledDeletes++;
    await space.kv.txn(txn, { timeoutMs, signal: done });
    this.#unsettledDeletes--;
  }

  async #sweep(session: Contender, key: Buffer, suspect: Suspect): Promise<void> {
    const { space, done } = session;
    for (let ageMs = 0; ageMs < delayMaxMs; ageMs = space.clock.nowMs() - suspect.sinceMs) {
      await sleep(space.clock, Math.max(intervalMinMs, ageMs / 8), done);
      if (done.aborted) return;
      // A failed check is repeated at the next interval.
      await this.#completeRelease(session, key)
        .then(() => this.#deleteIfStray(session, key, suspect))
        .catch(() => undefined);
    }
  }

  /** No caller adopts a released position, so neither its value nor the key's users matter. */
  async #completeRelease({ space, done }: Contender, key: Buffer): Promise<void> {
    const id = keyId(space, key);
    const revision = this.unfinishedRelease(id);
    if (revision === undefined) return;
    const finish = this.startRelease(id, revision);
    const release = { compare: [compare.createRevision(key, '=', revision)], success: [op.delete(key)] };
    await space.kv.txn(release, { timeoutMs, signal: done });
    finish();
  }

  async #deleteIfStray(session: Contender, key: Buffer, { values }: Suspect): Promise<void> {
    const { space, done } = session;
    if (this.#isUsed(space, key)) return;
    const [kv] = (await space.kv.get(key, {}, { timeoutMs, signal: done })).kvs;
    if (kv !== undefined && values.some((value) => value.equals(kv.value))) await this.deleteIfUnused(session, kv);
  }

  #isUsed(space: Space, key: Buffer): boolean {
    return this.#users.has(keyId(space, key));
  }
}
