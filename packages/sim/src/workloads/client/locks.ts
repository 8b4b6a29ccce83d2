/** Contends for locks with `withLock`, `tryWithLock` and `Mutex`, within and across processes and sessions. */
import { sleep } from '@quorate/base';
import { type HeldLock, LeaseLostError, type Limits, Mutex, op, type Session } from '@quorate/client';
import { chance, pick } from '../../cluster/random.ts';
import { Aborted, type Actor, promptMs } from './client-workload.ts';
import { Contenders, type Hold } from './contenders.ts';

interface MutexCaller {
  readonly actor: Actor;
  readonly session: Session;
  readonly name: string;
  /** Whether other callers use the same session and name. */
  readonly isShared: boolean;
}

export class Locks extends Contenders {
  protected override denseStepsLeft = 400;
  #names: readonly string[] = [];
  /** The latest fencing token of each session. */
  readonly #tokens = new WeakMap<Session, number>();

  override start(): void {
    super.start();
    // One name is a prefix of the other.
    this.#names = pick(this.random, [['queue/a'], ['queue/a', 'queue/ab']]);
    this.spawn('locker', 2 + this.random.below(2), (actor) => {
      for (let i = this.random.below(2); i < 2; i++) this.repeat(actor, 'withLock', () => this.#withLocks(actor));
      if (chance(this.random, 70))
        this.repeat(actor, 'a mutex', () => this.withSession(actor, (session) => this.#useSession(actor, session)));
    });
    if (this.calm === undefined && this.topology.isRemote && chance(this.random, 25))
      this.spawn('crowd', 1, (actor) => this.#crowd(actor));
  }

  /** Makes a queue so long that the other processes do not copy it. */
  async #crowd(actor: Actor): Promise<void> {
    await this.rest(actor, 8_000);
    const body = (): Promise<boolean> => this.rest(actor, 100).then(() => true);
    if (this.phase === 'faults')
      await this.concurrently(80, () => actor.space.withLock('queue/a', body, { ttl: 2, timeoutMs: 4_000 }));
  }

  /** Starts calls in the same turn, so that they share a lease and batches. */
  #withLocks(actor: Actor): Promise<boolean> {
    return this.concurrently(pick(this.random, [1, 1, 1, 3, 3, 6]), () => this.#withLock(actor));
  }

  async #withLock(actor: Actor): Promise<boolean> {
    const name = pick(this.random, this.#names);
    const limits = this.limits(actor);
    const options = { ...limits, ttl: pick(this.random, [2, 2, 3]) };
    const isTry = chance(this.random, 20);
    let runs = 0;
    let isOver = false;
    let wasLost = false;
    let wasBroken = false;
    const body = async (lock: HeldLock): Promise<void> => {
      this.expect(++runs === 1 && !isOver, () => `withLock of ${actor.id} ran its function again, or after returning`);
      let isRunning = true;
      // A paused process learns that the lock is lost only when its timers fire.
      const isBelieved = (): boolean => isRunning && !lock.signal.aborted && this.hasRunSince(actor, this.nowMs);
      await this.hold({ actor, name, token: lock.token, isOwner: lock.isOwner(), isBelieved });
      isRunning = false;
      wasBroken = this.phase === 'faults' && chance(this.random, 5);
      if (wasBroken) await this.#break(actor, lock, options.ttl);
      wasLost = lock.signal.aborted;
    };
    try {
      const isAcquired = isTry
        ? (await actor.space.tryWithLock(name, body, options)).isAcquired
        : await actor.space.withLock(name, body, options).then(() => true);
      this.expect(isAcquired === (runs === 1), () => `${actor.id} got a wrong result for ${name}`);
      this.expect(!wasLost, () => `withLock of ${actor.id} resolved although ${name} was lost`);
      return isAcquired;
    } catch (error) {
      const mayGiveUp = isTry || runs > 0 || actor.isClosing() || Object.keys(limits).length > 0;
      this.expect(mayGiveUp, () => `withLock of ${actor.id} has no limit, but stopped waiting: ${error}`);
      throw wasBroken && error instanceof LeaseLostError ? new Aborted() : error;
    } finally {
      isOver = true;
    }
  }

  /** Deletes the key of a lock that is held, as an operator might. The holder must find out. */
  async #break(actor: Actor, lock: HeldLock, ttl: number): Promise<void> {
    const isOwner = lock.isOwner();
    const call = { retry: 'always', timeoutMs: Number.POSITIVE_INFINITY } as const;
    await actor.space.kv.txn({ compare: [isOwner], success: [op.delete(isOwner.key)] }, call);
    this.expectWithin((ttl * 1_000) / 3 + promptMs, () => lock.signal.aborted, 'noticing a deleted key');
    while (!lock.signal.aborted && !actor.isClosing()) await sleep(actor.clock, 100);
  }

  /** Runs one caller, or several that share the session, and some of them the `Mutex` too. */
  async #useSession(actor: Actor, session: Session): Promise<boolean> {
    const name = pick(this.random, this.#names);
    const shared = new Mutex(session, name);
    const count = pick(this.random, [1, 1, 2, 3]);
    const callers = Array.from({ length: count }, () => {
      const mutex = chance(this.random, 50) ? shared : new Mutex(session, name);
      return this.#useMutex({ actor, session, name, isShared: count > 1 }, mutex);
    });
    // The session stays open until all of its callers are done.
    await Promise.allSettled(callers);
    return (await Promise.all(callers)).includes(true);
  }

  async #useMutex({ actor, session, name, isShared }: MutexCaller, mutex: Mutex): Promise<boolean> {
    let wasHeld = false;
    do {
      const isTry = chance(this.random, 20);
      const acquire = (limits: Limits): Promise<unknown> => (isTry ? mutex.tryLock(limits) : mutex.lock(limits));
      if (!(await this.contend(actor, session, acquire, isShared))) continue;
      const token = mutex.token!;
      const earlier = this.#tokens.get(session) ?? 0;
      this.expect(token > earlier, () => `${actor.id} got token ${token} after token ${earlier} of the same session`);
      this.#tokens.set(session, token);
      const isBelieved = (): boolean => mutex.isHeld && mutex.token === token;
      const hold: Hold = { actor, name, token, isOwner: mutex.isOwner(), isBelieved };
      await this.hold(hold);
      wasHeld = true;
      await this.release(hold, () => mutex.unlock(this.limits(actor)));
    } while (this.phase === 'faults' && session.isAlive && chance(this.random, 70));
    return wasHeld;
  }
}
