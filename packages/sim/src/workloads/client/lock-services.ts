/**
 * Contends through etcd's Lock and Election services. Calls time out or are canceled, and are
 * retried with the same lease on any member. A client that is told that it holds a name must be the
 * only holder until it releases the name or its lease ends.
 */
import { sleep } from '@quorate/base';
import { type CallOptions, Client, KvError, RpcError, Session, StatusCode } from '@quorate/client';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { distantMember } from '../../faults/network-faults.ts';
import { Aborted, type Actor, ClientWorkload, promptMs } from './client-workload.ts';

/** A client with a lease. */
interface Caller {
  readonly actor: Actor;
  readonly session: Session;
  /** Its key in the queue. */
  readonly key: string;
  /** Whether the lease exists in the cluster, whatever the client believes. */
  hasLease(): boolean;
}

/** Makes one Lock or Campaign call, and resolves with the function that releases its result. */
type Acquire = (caller: Caller, call: CallOptions) => Promise<() => Promise<unknown>>;

type CallKind = { readonly isLong?: boolean; readonly isRetry?: boolean; readonly key?: string };

const name = 'queue';
const attemptsMax = 4;

export class LockServices extends ClientWorkload {
  readonly #name = Buffer.from(this.history.prefix + name);
  readonly #holders = new Set<Caller>();
  readonly #cancelOnWrite = new Map<string, () => void>();
  readonly #adopted = this.sometimes('a retry acquires the key of an earlier call', 10);

  start(): void {
    const { injector, cluster } = this.context;
    // Calls for one key race only if their members make progress at different speeds.
    const fault = { type: distantMember, seed: this.random.below(2 ** 32) };
    if (this.calm === undefined && this.topology.isRemote && chance(this.random, 90))
      injector.after(2 * cluster.config.electionMs, () => injector.inject(fault));
    this.history.onChange(({ key, value }) => value !== undefined && this.#cancelOnWrite.get(key)?.());
    // Without contention, every call finds its key at the front of the queue.
    this.spawn('caller', pick(this.random, this.calm === undefined ? [1, 1, 2, 3] : [2, 3]), (actor) => {
      const acquire = pick(this.random, [this.#lock, this.#campaign]);
      this.repeat(actor, 'a Lock or Campaign call', () => this.#contend(actor, acquire), 300);
    });
  }

  protected override missing(): string | undefined {
    const [leaked] = this.phase === 'stopped' ? this.history.under(`${name}/`) : [];
    return leaked && `the key ${leaked.key} to be deleted`;
  }

  /** These calls have no request IDs, so even a planned handover of a member can fail them. */
  protected override tolerate(error: unknown): undefined {
    const isDropped =
      (error instanceof RpcError || error instanceof KvError) && error.status === StatusCode.UNAVAILABLE;
    if (!isDropped || this.topology.isRemote) super.tolerate(error);
  }

  readonly #lock: Acquire = async ({ actor, session }, call) => {
    const { lock } = actor.db.rpc;
    const { key } = await lock.lock({ name: this.#name, lease: session.lease }, call);
    return () => lock.unlock({ key });
  };

  readonly #campaign: Acquire = async ({ actor, session }, call) => {
    const { election } = actor.db.rpc;
    const value = Buffer.from(chance(this.random, 70) ? actor.id : this.newId(actor));
    const { leader } = await election.campaign({ name: this.#name, lease: session.lease, value }, call);
    return () => election.resign({ leader });
  };

  /** A failed release ends the session, because its request could still delete a later key. */
  async #contend(actor: Actor, acquire: Acquire): Promise<boolean> {
    const session = await Session.open(actor.space, { ...this.limits(actor), ttl: 2 + this.random.below(2) });
    try {
      const caller = await this.#callerOf(actor, session);
      let wasHeld = false;
      do {
        const release = await this.#acquireWithRetries(caller, acquire);
        if (release === undefined) break;
        this.#duplicate(caller, acquire);
        await this.#hold(caller);
        wasHeld = true;
        await release();
      } while (this.phase === 'faults' && session.isAlive && chance(this.random, 80));
      return wasHeld;
    } finally {
      await session.close();
    }
  }

  /** Attaches a key to the lease, so that the history shows when the lease ends. */
  async #callerOf(actor: Actor, session: Session): Promise<Caller> {
    const id = BigInt.asIntN(64, session.lease).toString(16);
    const { header } = await actor.space.kv.put(`lease/${id}`, '', { lease: session.lease });
    const hasLease = (): boolean =>
      (this.history.live.get(`lease/${id}`)?.createRevision ?? Number.POSITIVE_INFINITY) <= header.revision;
    return { actor, session, key: `${name}/${id}`, hasLease };
  }

  async #acquireWithRetries(caller: Caller, acquire: Acquire): Promise<(() => Promise<unknown>) | undefined> {
    const { actor, session, key } = caller;
    for (let attempt = 1; attempt <= attemptsMax && session.isAlive; attempt++) {
      const earlier = this.history.live.get(key);
      const isLong = this.phase !== 'faults' || chance(this.random, attempt === 1 ? 20 : 50);
      try {
        const release = await acquire(caller, this.#callOptions(actor, { isLong, isRetry: attempt > 1, key }));
        this.#adopted(earlier !== undefined && earlier.createRevision === this.history.live.get(key)?.createRevision);
        return release;
      } catch (error) {
        this.tolerate(error);
        this.log(actor, `fails to acquire ${key}: ${error}`);
      }
      if (chance(this.random, this.isCalm ? 50 : 15)) break;
    }
    await this.#expectWithdrawal(caller);
    return undefined;
  }

  /** Starts up to two late duplicates of a call that has succeeded, like a proxy that hedges requests. */
  #duplicate(caller: Caller, acquire: Acquire): void {
    if (this.calm !== undefined || !this.topology.isRemote || this.phase !== 'faults') return;
    for (let i = this.random.below(3); i > 0; i--)
      this.runIn(caller.actor, () => this.attempt(acquire(caller, this.#callOptions(caller.actor, {}))));
  }

  /** Most limits interrupt a step of the call: they are as short as a commit, or end when `key` is written. */
  #callOptions({ db, clock }: Actor, { isLong = false, isRetry = false, key }: CallKind): CallOptions {
    const endsAtWrite = !isLong && key !== undefined && chance(this.random, 50);
    const limitMs = isLong || endsAtWrite ? 4_000 : logUniform(this.random, 1, 300);
    const endpoints = db instanceof Client && this.phase === 'faults' && chance(this.random, 85) ? db.endpoints : [];
    // A retry on the leader is the most likely to overtake a call on a follower.
    const racing = endpoints.filter((url) => url.includes(`//${this.context.cluster.leader()?.name}:`) === isRetry);
    const choices = racing.length > 0 && chance(this.random, 75) ? racing : endpoints;
    const member = choices.length > 0 ? { endpoint: pick(this.random, choices) } : {};
    if (!endsAtWrite && chance(this.random, 60)) return { ...member, timeoutMs: limitMs };
    const abort = new AbortController();
    clock.after(limitMs, () => abort.abort(new Aborted()));
    if (endsAtWrite) this.#cancelOnWrite.set(key, () => clock.after(1, () => abort.abort(new Aborted())));
    return { ...member, signal: abort.signal };
  }

  /** A key at the front may remain, because the response that returned it may have been on its way. */
  async #expectWithdrawal({ actor, key }: Caller): Promise<void> {
    if (!this.isCalm) return;
    const isWaiting = (): boolean => this.history.under(`${name}/`).findIndex((one) => one.key === key) > 0;
    this.expectWithin(promptMs, () => !isWaiting(), `withdrawing ${key}`);
    while (isWaiting() && this.isCalm) await this.rest(actor, 200);
  }

  async #hold(caller: Caller): Promise<void> {
    const { actor, key } = caller;
    this.log(actor, `holds ${key}`);
    const other = [...this.#holders].find((holder) => holder.hasLease());
    const isAlone = other === undefined || !caller.hasLease();
    this.expect(isAlone, () => `two holders: ${actor.id} acquired ${key} while ${other?.actor.id} holds ${other?.key}`);
    this.#holders.add(caller);
    try {
      await this.stayInSection(actor, 400);
      // Only a long hold shows whether the waiters that gave up have left the queue.
      if (this.isCalm && chance(this.random, 50)) await sleep(actor.clock, 2 * promptMs);
      // The cleanup of an earlier call can take a few round trips to arrive.
      else if (this.phase === 'faults' && chance(this.random, 70)) await sleep(actor.clock, 300);
      const isLost = caller.hasLease() && !this.history.live.has(key);
      this.expect(!isLost, () => `${key} was deleted while ${actor.id} held it with a live lease`);
    } finally {
      this.#holders.delete(caller);
    }
  }
}
