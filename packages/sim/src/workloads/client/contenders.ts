/**
 * The checks that locks and elections share: one holder at a time, in the order of the queue, with
 * increasing fencing tokens, and no key left behind. They rely only on the layout that etcd's
 * clients use too: one key per contender under the name, and the oldest key wins.
 */
import { type Compare, compare, type Limits, op, Session } from '@quorate/client';
import { withdrawTimeoutMs } from '@quorate/client/internal';
import { chance } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

/** One period in which a process holds a lock or leads an election. */
export interface Hold {
  readonly actor: Actor;
  readonly name: string;
  readonly token: number;
  readonly isOwner: Compare;
  /** Whether the client still tells the application that it is the holder. */
  isBelieved(): boolean;
}

/** A contender that cannot withdraw within this time leaves its key to expire with its session. */
const withdrawMs = 0.8 * withdrawTimeoutMs;

export abstract class Contenders extends ClientWorkload {
  readonly #holds = new Set<Hold>();
  readonly #leaving = new Set<Hold>();
  /** The keys that were deleted before they reached the front of their queue. */
  readonly #evicted = new Set<KeyChange>();
  readonly #latest = new Map<string, Hold>();
  /** The number of times that each name was acquired. */
  readonly #holdCounts = new Map<string, number>();
  readonly #lost = this.sometimes('a holder loses its key', 3);

  start(): void {
    this.history.onRevision((changes) => {
      for (const hold of [...this.#holds, ...this.#leaving]) this.#checkHeld(hold);
      for (const { key, value, previous } of changes) {
        if (value === undefined && this.#ahead(previous!) !== undefined) this.#evicted.add(previous!);
        const isStale = key.startsWith('fenced/') && Number(value) < Number(previous?.value);
        this.expect(!isStale, () => `${key} was written with token ${value} after token ${previous?.value}`);
      }
    });
    if (this.calm === undefined && chance(this.random, 60))
      this.spawn('operator', 1, (actor) => this.#evictWaiters(actor), true);
  }

  protected override missing(): string | undefined {
    const [leaked] = this.phase === 'stopped' ? this.history.under('queue/') : [];
    return leaked && `the key ${leaked.key} of ${leaked.value} to be deleted`;
  }

  /** Checks a new holder, and makes fenced writes as that holder for a while. */
  protected async hold(hold: Hold): Promise<void> {
    const { actor, name, token } = hold;
    this.log(actor, `holds ${name} with token ${token}`);
    this.#checkAcquired(hold);
    this.#holds.add(hold);
    this.#holdCounts.set(name, (this.#holdCounts.get(name) ?? 0) + 1);
    try {
      do {
        await this.stayInSection(actor, this.phase === 'faults' && chance(this.random, 15) ? 5_000 : 200);
        const write = { compare: [hold.isOwner], success: [op.put(`fenced/${name}`, String(token))] };
        const response = await this.attempt(actor.space.kv.txn(write, { timeoutMs: 1_000 }));
        if (response?.succeeded === false)
          this.expectSoonNot(() => hold.isBelieved(), `${actor.id} holds ${name}, but is not its owner`);
      } while (chance(this.random, 25));
    } finally {
      this.#holds.delete(hold);
      this.#lost(!this.#isQueued(hold));
      const isLost = this.isCalm && !actor.isClosing() && !hold.isBelieved();
      this.expect(!isLost, () => `without any fault, ${actor.id} lost ${name}`);
      this.#expectSuccessor(name);
      this.log(actor, `is done with ${name}`);
    }
  }

  /** Runs `use` with a new session, and checks that closing the session releases its keys. */
  protected async withSession(actor: Actor, use: (session: Session) => Promise<boolean>): Promise<boolean> {
    const session = await Session.open(actor.space, { ...this.limits(actor), ttl: 2 + this.random.below(2) });
    try {
      return await use(session);
    } finally {
      const { lastRevision } = this.context.cluster.truth;
      await session.close();
      // Delayed requests can recreate the lease and a key after the revocation. Those expire.
      const keys = this.history.under('queue/').filter(({ createRevision }) => createRevision <= lastRevision);
      const kept = keys.find(({ lease }) => lease === session.lease);
      this.expect(kept === undefined, () => `${kept?.key} outlived its closed session`);
    }
  }

  /** Returns whether `acquire` succeeded. A contender that gives up must leave the queue, unless its key `isShared`. */
  protected async contend(
    actor: Actor,
    session: Session,
    acquire: (limits: Limits) => Promise<unknown>,
    isShared = false,
  ): Promise<boolean> {
    const limits = this.limits(actor);
    const startRevision = this.context.cluster.truth.lastRevision;
    const failures = this.callFaults.failuresOf(actor.id);
    let gaveUp: { atMs: number; revision: number } | undefined;
    const giveUp = (): void => {
      gaveUp = { atMs: this.nowMs, revision: this.context.cluster.truth.lastRevision };
    };
    limits.signal?.addEventListener('abort', giveUp);
    if (limits.timeoutMs !== undefined) actor.clock.after(limits.timeoutMs, giveUp);
    try {
      return (await acquire(limits)) !== false;
    } catch (error) {
      this.tolerate(error);
      this.log(actor, `gives up: ${error}`);
      // A process that hits a crash point unwinds its stack, but can no longer leave the queue.
      if (!actor.process.alive || isShared) return false;
      if (gaveUp === undefined || !session.isAlive || this.nowMs - gaveUp.atMs > withdrawMs) return false;
      if (this.callFaults.failuresOf(actor.id) > failures) return false;
      const { revision } = gaveUp;
      const kept = this.history
        .under('queue/')
        .find((key) => key.lease === session.lease && key.createRevision <= revision);
      // A delayed request can recreate a key that was deleted. That one expires with the session.
      const isRecreated =
        kept !== undefined && this.history.valuesSince(kept.key, startRevision).includes(undefined, 1);
      this.expect(kept === undefined || isRecreated, () => `${actor.id} gave up, but left ${kept?.key} in the queue`);
      return false;
    }
  }

  /** Runs `release`, during which another contender may already become the holder. */
  protected async release(hold: Hold, release: () => Promise<void>): Promise<void> {
    this.#leaving.add(hold);
    await release().finally(() => this.#leaving.delete(hold));
    this.expect(!this.#isQueued(hold), () => `${hold.actor.id} released ${hold.name}, but is still in its queue`);
  }

  /** A contender that gave up can block the queue until its key is swept, but not much longer. */
  #expectSuccessor(name: string): void {
    const count = this.#holdCounts.get(name);
    const queued = this.history.under(`${name}/`);
    const isWaiting = (): boolean => this.history.under(`${name}/`).some((key) => queued.includes(key));
    this.expectWithin(3 * promptMs, () => this.#holdCounts.get(name) !== count || !isWaiting(), `handing over ${name}`);
  }

  /** Deletes the keys of waiting contenders, as an operator might. Holders are left alone. */
  async #evictWaiters(actor: Actor): Promise<void> {
    while (this.phase === 'faults') {
      await this.rest(actor, 3_000);
      const waiter = this.history.under('queue/').findLast((key) => this.#ahead(key) !== undefined);
      if (waiter === undefined || this.phase !== 'faults') continue;
      const unchanged = [waiter, this.#ahead(waiter)!].map(({ key, createRevision }) =>
        compare.createRevision(key, '=', createRevision),
      );
      this.log(actor, `deletes ${waiter.key}`);
      await this.attempt(actor.space.kv.txn({ compare: unchanged, success: [op.delete(waiter.key)] }));
    }
  }

  /** Returns a key that precedes this one in its queue. */
  #ahead({ key, createRevision }: KeyChange): KeyChange | undefined {
    if (!key.startsWith('queue/')) return undefined;
    return this.history
      .under(key.slice(0, key.lastIndexOf('/') + 1))
      .find((other) => other.createRevision < createRevision);
  }

  #checkAcquired(hold: Hold): void {
    const { actor, name, token } = hold;
    const own = this.history.changes.findLast(
      (change) => change.key === keyOf(hold) && change.createRevision <= token && change.value !== undefined,
    );
    const [first] = this.history.under(`${name}/`);
    this.expect(own !== undefined && !this.#evicted.has(own), () => `${actor.id} acquired ${name} without a key`);
    const isOvertaken = first !== undefined && own !== undefined && first.createRevision < own.createRevision;
    this.expect(!isOvertaken, () => `${actor.id} acquired ${name} ahead of ${first?.key}`);
    this.#checkHeld(hold);
    if (!this.#isQueued(hold)) return;
    const latest = this.#latest.get(name);
    const isSame = latest?.token === token && keyOf(latest) === keyOf(hold);
    const isInOrder = isSame || token > (latest?.token ?? 0);
    this.expect(isInOrder, () => `token ${token} of ${name} follows token ${latest?.token}`);
    const other = [...this.#holds].find((one) => one.name === name && one.actor.process.alive && this.#isQueued(one));
    this.expect(other === undefined, () => `${actor.id} acquired ${name} while ${other?.actor.id} holds it`);
    this.#latest.set(name, hold);
  }

  #checkHeld(hold: Hold): void {
    const isWrong = (): boolean => hold.actor.process.alive && !this.#isQueued(hold) && hold.isBelieved();
    this.expectSoonNot(isWrong, `${hold.actor.id} has lost ${hold.name}, but was not told`);
  }

  #isQueued(hold: Hold): boolean {
    return (this.history.live.get(keyOf(hold))?.createRevision ?? Number.POSITIVE_INFINITY) <= hold.token;
  }
}

function keyOf({ isOwner }: Hold): string {
  return String(isOwner.key);
}
