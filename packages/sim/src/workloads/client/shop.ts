/**
 * A shop that commits data, jobs and locks together, with `include` in `atomically`. Each sale adds
 * exactly one job, each job has exactly one effect, a rejected call writes nothing, nothing commits
 * under a lost lock or claim, and a handler that has lost its claim does not affect the next owner.
 */
import { sleep } from '@quorate/base';
import {
  type AtomicTransaction,
  atomically,
  type Compare,
  ConditionFailedError,
  type ValueSpace,
} from '@quorate/client';
import { type Job, Queue } from '@quorate/recipes/queue';
import { chance, pick } from '../../cluster/random.ts';
import { credentialsOf } from '../topology/authentication.ts';
import { Aborted, type Actor, ClientWorkload, isDefinite } from './client-workload.ts';
import { type KeyChange, KeyHistory } from './key-history.ts';
import { steadyLoad } from './load-shape.ts';
import { dataOf, queuePrefix } from './queue-index.ts';

/** A lock, or the claim on a job. It lasts as long as the key that was created at revision `token`. */
interface Ownership {
  readonly token: number;
  isOwner(): Compare;
}

/** One call of `atomically`. It changes a counter, and writes a receipt with its ID. */
interface Transaction {
  readonly kind: keyof typeof counters;
  /** The ID of the sale whose job it adds or completes. */
  readonly order?: string;
  readonly owner?: Ownership;
  include(atomic: AtomicTransaction): void;
  isApplied?: boolean;
  /** Set when the call rejects. */
  failure?: { readonly error: unknown; readonly isDefinite: boolean };
}

/** A handler that has not returned. */
interface Run {
  readonly actor: Actor;
  readonly job: Job<string>;
}

const counters = {
  sale: { key: 'stock', step: -1 },
  restock: { key: 'stock', step: 1 },
  shipment: { key: 'shipped', step: 1 },
} as const;
const isolations = ['serializableSnapshot', 'serializable', 'repeatableReads'] as const;
const receiptPrefix = 'receipt/';
const jobPrefix = `${queuePrefix}job/`;
/** No job runs out of attempts, so only its shipment may delete it. */
const jobOptions = { attempts: 1_000, backoffMs: 1 };

export class Shop extends ClientWorkload {
  protected override readonly endsLeases = false;
  /** Without a namespace there are no call faults, and a user who logs in has no permissions. */
  readonly #hasNamespace = chance(this.random, 75) || credentialsOf(this.context.cluster).username !== undefined;
  readonly #store = this.#hasNamespace ? this.history : new KeyHistory(this.context.cluster.truth, '');
  readonly #transactions = new Map<string, Transaction>();
  readonly #runs = new Set<Run>();
  readonly #conflict = this.sometimes('a sale runs again after a conflict', 30);
  readonly #unknown = this.sometimes('a sale commits although its call fails', 15);
  readonly #failover = this.sometimes('a commit spans a change of the leader', 5);
  readonly #lostLock = this.sometimes('a commit is rejected for a lost lock', 20);
  readonly #lostClaim = this.sometimes('a commit is rejected for a lost claim', 6);
  readonly #overlapped = this.sometimes('the error of a lost claim escapes while the next owner runs', 3);

  start(): void {
    this.#store.onRevision((changes) => this.#checkRevision(changes));
    this.spawn('clerk', 2, (actor) => {
      const queue = new Queue<string>(this.#spaceOf(actor), 'q');
      const sell = () => this.concurrently(1 + this.random.below(2), () => this.#sell(actor, queue));
      this.repeat(actor, 'a sale', sell);
      this.repeat(actor, 'restocking', () => this.#restock(actor), 2_500);
    });
    this.spawn('shipper', 2, (actor) => {
      const options = { concurrency: 2, ttl: 2, onFailed() {}, onProblem: this.onProblem };
      new Queue<string>(this.#spaceOf(actor), 'q').work((job) => this.#ship(actor, job), options);
    });
  }

  protected override missing(): string | undefined {
    const open = this.#store
      .under(jobPrefix)
      .find(({ createRevision }) => this.phase === 'stopped' || createRevision <= this.healedRevision);
    return open && `order ${dataOf(open)} to be shipped`;
  }

  #spaceOf({ space, db }: Actor): ValueSpace {
    return this.#hasNamespace ? space : db;
  }

  async #sell(actor: Actor, queue: Queue<string>): Promise<boolean> {
    if (this.#store.under(jobPrefix).length >= steadyLoad.backlogMax) return false;
    const order = this.newId(actor);
    // All attempts may share one prepared job.
    const shared = chance(this.random, 30) ? queue.prepare(order, jobOptions) : undefined;
    let runs = 0;
    const include = (atomic: AtomicTransaction): void => {
      this.#conflict(++runs > 1);
      atomic.include(shared ?? queue.prepare(order, jobOptions));
    };
    await this.#commit(actor, { kind: 'sale', order, include });
    return true;
  }

  async #restock(actor: Actor): Promise<void> {
    let commit: Promise<void> | undefined;
    const body = async (lock: Ownership): Promise<void> => {
      await this.stayInSection(actor, 200);
      const include = (atomic: AtomicTransaction): void => atomic.include({ compare: [lock.isOwner()] });
      commit = this.#commit(actor, { kind: 'restock', owner: lock, include });
      // Otherwise the commit races with the release of the lock.
      if (this.phase !== 'faults' || chance(this.random, 70)) await commit;
    };
    await this.#spaceOf(actor).withLock('lock', body, { ttl: 2 });
    await commit;
  }

  async #ship(actor: Actor, job: Job<string>): Promise<void> {
    const run = { actor, job };
    const others = (): Run[] =>
      [...this.#runs].filter((other) => other !== run && other.job.id === job.id && other.actor.process.alive);
    this.#runs.add(run);
    try {
      // The next owner usually keeps the job until the worker of an earlier handler has dealt with its error.
      if (others().length > 0 && chance(this.random, 70)) {
        while (others().some((other) => other.job.token < job.token)) await sleep(actor.clock, 100);
        await sleep(actor.clock, 300);
      }
      if (this.phase === 'faults' && this.calm === undefined && chance(this.random, 10)) {
        // Few planned faults outlast a lease and the recovery of its jobs.
        const lease = this.#workerOf(job)?.lease;
        if (lease !== undefined) await this.attempt(actor.space.lease.revoke(lease));
        for (let left = this.random.below(30); left > 0 && others().length === 0; left--) await sleep(actor.clock, 100);
      }
      await this.stayInSection(actor, 100);
      const include = (atomic: AtomicTransaction): void =>
        atomic.include({ compare: [job.isOwner()], ops: job.finishOps() });
      await this.#commit(actor, { kind: 'shipment', order: job.data, owner: job, include });
    } catch (error) {
      this.#overlapped(error instanceof ConditionFailedError && others().some((other) => this.#owns(other.job)));
      throw error;
    } finally {
      this.#runs.delete(run);
    }
  }

  /** Also reports an unexpected error, which a worker would only record in its job. */
  #commit(actor: Actor, transaction: Transaction): Promise<void> {
    const commit = this.#transact(actor, transaction);
    this.runIn(actor, () => this.attempt(commit));
    return commit;
  }

  protected override tolerate(error: unknown): undefined {
    return error instanceof ConditionFailedError ? undefined : super.tolerate(error);
  }

  async #transact(actor: Actor, transaction: Transaction): Promise<void> {
    const { random } = this;
    const { cluster } = this.context;
    const { kind, owner } = transaction;
    const id = `${kind} ${this.newId(actor)}`;
    const { key, step } = counters[kind];
    const retry = chance(random, 25) ? 'always' : 'safe';
    const rejection = this.phase === 'faults' && chance(random, 5) ? new Aborted() : undefined;
    const body = async (atomic: AtomicTransaction): Promise<void> => {
      // A commit that is retried after it has succeeded runs the callback again.
      if (retry === 'always' && (await atomic.get(receiptPrefix + id)) !== undefined) return;
      atomic.json.put(key, ((await atomic.json.get<number>(key)) ?? 0) + step);
      atomic.put(receiptPrefix + id, '');
      transaction.include(atomic);
      await this.rest(actor, 50);
      if (rejection !== undefined) throw rejection;
    };
    const options = { ...(kind === 'sale' && this.limits(actor)), isolation: pick(random, isolations), retry } as const;
    const leader = cluster.leader();
    this.#transactions.set(id, transaction);
    try {
      await atomically(this.#spaceOf(actor), body, options);
      this.expect(transaction.isApplied === true, () => `${id} was acknowledged, but not applied`);
    } catch (error) {
      this.log(actor, `fails at ${id}: ${error}`);
      const isLost = error instanceof ConditionFailedError;
      if (isLost) {
        this.expect(owner !== undefined && !this.#owns(owner), () => `${id} was rejected although its condition holds`);
        if (transaction.isApplied !== true) (kind === 'restock' ? this.#lostLock : this.#lostClaim)();
      }
      // With `always`, any error can follow a commit whose response was lost.
      const wroteNothing = error === rejection || (retry === 'safe' && (isLost || isDefinite(error)));
      transaction.failure = { error, isDefinite: wroteNothing };
      this.#checkFailure(id, transaction);
      throw error;
    } finally {
      this.#failover(transaction.isApplied === true && leader !== undefined && (cluster.leader() ?? leader) !== leader);
    }
  }

  #checkFailure(id: string, { kind, isApplied, failure }: Transaction): void {
    if (isApplied !== true || failure === undefined) return;
    this.expect(!failure.isDefinite, () => `${id} was applied despite ${failure.error}`);
    this.#unknown(kind === 'sale');
  }

  /** Requires that a revision adds and deletes exactly the jobs that its transaction included. */
  #checkRevision(changes: readonly KeyChange[]): void {
    const receipt = changes.find(({ key }) => key.startsWith(receiptPrefix));
    const transaction = receipt && this.#checkCommit(receipt.key.slice(receiptPrefix.length), changes);
    const jobs = changes.filter(({ key }) => key.startsWith(jobPrefix));
    const added = jobs.filter(({ previous }) => previous === undefined).map((job) => dataOf(job));
    const deleted = jobs.filter(({ value }) => value === undefined).map(({ previous }) => dataOf(previous!));
    const [sold, shipped] = ['sale', 'shipment'].map((kind) => (transaction?.kind === kind ? transaction.order : ''));
    this.expect(added.join() === sold, () => `the sale of [${sold}] added the jobs [${added}]`);
    this.expect(deleted.join() === shipped, () => `the shipment of [${shipped}] completed the jobs [${deleted}]`);
    for (const { job } of this.#runs) {
      if (transaction?.owner === job || job.signal.aborted || !this.#owns(job, changes)) continue;
      const claim = String(job.isOwner().key);
      // A duplicate of the request that confirmed the claim can arrive late, and writes the same value again.
      const isChanged = changes.some(
        ({ key, value, previous }) => (key === claim && value !== previous?.value) || key === jobPrefix + job.id,
      );
      const isRecovered = this.#workerOf(job) === undefined;
      this.expect(!isChanged || isRecovered, () => `the job of order ${job.data} was taken from its running owner`);
    }
  }

  #checkCommit(id: string, changes: readonly KeyChange[]): Transaction {
    const transaction = this.#transactions.get(id)!;
    const { kind, owner } = transaction;
    const { key, step } = counters[kind];
    const counter = changes.find((change) => change.key === key);
    const [before, after] = [Number(counter?.previous?.value ?? 0), Number(counter?.value)];
    this.expect(after === before + step, () => `${id} changed ${key} from ${before} to ${after}`);
    this.expect(transaction.isApplied !== true, () => `${id} was applied twice`);
    const lost = kind === 'restock' ? 'lock' : 'claim';
    this.expect(owner === undefined || this.#owns(owner, changes), () => `${id} committed under a lost ${lost}`);
    transaction.isApplied = true;
    this.#checkFailure(id, transaction);
    this.context.tally(`shop ${kind}s`);
    return transaction;
  }

  /** Returns the key of the worker that claimed `job`, unless its lease is gone. */
  #workerOf(job: Job<string>): KeyChange | undefined {
    const [worker] = String(job.isOwner().key).slice(`${queuePrefix}active/`.length).split('/');
    return this.#store.live.get(`${queuePrefix}worker/${worker}`);
  }

  /** Whether `owner` has its key now, or had it before the latest revision if its `changes` are given. */
  #owns(owner: Ownership, changes: readonly KeyChange[] = []): boolean {
    const key = String(owner.isOwner().key);
    const change = changes.find((one) => one.key === key);
    return (change === undefined ? this.#store.live.get(key) : change.previous)?.createRevision === owner.token;
  }
}
