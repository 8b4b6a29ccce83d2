/**
 * A job queue in a store that runs out of space. Workers keep completing jobs, each one once, and
 * the queue returns to normal when there is space again. The store is then replaced by one with a
 * tiny quota, in which a handle's writes wait for space, and must keep their order.
 */
import { sleep } from '@quorate/base';
import { KvError } from '@quorate/client';
import { Queue } from '@quorate/recipes/queue';
import { jitter, type MessageFaults, noMessageFaults } from '../../apps/message-faults.ts';
import { type AppContext, SimApp } from '../../apps/sim-app.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { BaseWorkload } from '../base-workload.ts';
import { PrivateCluster } from './private-cluster.ts';

/** The smallest store has 12 KiB. */
const tinyQuota = { quotaBackendBytes: 40_000, compactOnNoSpace: true, disarmNoSpace: true };

export class FullStore extends BaseWorkload {
  readonly #store = new PrivateCluster(this.context.cluster, this.context.random, 'small');
  readonly #apps: SimApp[] = [];
  readonly #jobs = new Map<number, 'waiting' | 'running' | 'failed' | 'done'>();
  #isDone = false;

  start(): void {
    this.context.cluster.spawn(this.#store.replace(0, 0).then(() => this.#spawn('supplier', (app) => this.#run(app))));
  }

  waitingFor(): string | undefined {
    return this.#isDone ? undefined : 'client-full-store: its jobs to complete';
  }

  #spawn(name: string, main: (app: AppContext) => Promise<void>, faults: MessageFaults = jitter): void {
    const app = new SimApp(this.#store, { name, main });
    app.messageFaults = faults;
    app.start();
    this.#apps.push(app);
  }

  async #run({ db, clock }: AppContext): Promise<void> {
    const { cluster, random, trace } = this.context;
    const queue = new Queue<number>(db, 'q');
    const startWorkers = (): void => {
      for (const name of ['drainer1', 'drainer2']) this.#spawn(name, async (app) => this.#work(app));
    };
    await this.#add(queue, 4 + random.below(4));
    const startsFull = chance(random, 30);
    if (!startsFull) startWorkers();
    await sleep(clock, logUniform(random, 30, 1_000));
    trace.addFault('the store of a queue is full');
    await this.#store.setFull(true);
    if (startsFull) startWorkers();
    const rejection = await queue.add(-1).catch((error: unknown) => error);
    if (!(rejection instanceof KvError && rejection.code === 'noSpace'))
      throw new Error(`client-full-store: adding a job to a full store returned ${rejection}`);
    await (chance(random, 60) ? this.#drained() : sleep(clock, logUniform(random, 30, 2_000)));
    trace.addFault('the store of a queue has space again');
    await this.#store.setFull(false);
    await this.#add(queue, 2);
    await this.#drained();
    this.#afterApps(() => {
      const startWriter = (): void => this.#spawn('writer', (app) => this.#checkWriteOrder(app), noMessageFaults);
      cluster.spawn(this.#store.replace(0, 0, tinyQuota).then(startWriter));
    });
  }

  /** Fills the quota with history several times, so that some puts wait for a compaction. */
  async #checkWriteOrder({ db }: AppContext): Promise<void> {
    const { random, scheduler } = this.context;
    // A retry is a new write, whose order is not guaranteed.
    const once = { retry: 'never' } as const;
    for (let round = 0; round < 20; round++) {
      const put = db.kv.put('ordered', Buffer.alloc(pick(random, [500, 4_000, 12_000])), {}, once);
      const results = await Promise.allSettled([put, db.kv.delete('ordered', {}, once)]);
      if (results.some(({ status }) => status === 'rejected')) continue;
      const { count } = await db.kv.get('ordered', { countOnly: true });
      if (count > 0) scheduler.report('client-full-store: a key exists after a put and a later delete');
    }
    this.#afterApps(() => {
      this.#store.stop();
      this.#isDone = true;
    });
  }

  /** Crashes all applications, including the caller's, and then runs `next`. */
  #afterApps(next: () => void): void {
    this.context.scheduler.after(0, () => {
      for (const app of this.#apps.splice(0)) app.crash();
      next();
    });
  }

  async #add(queue: Queue<number>, count: number): Promise<void> {
    const { random } = this.context;
    const adds = Array.from({ length: count }, () => {
      const number = this.#jobs.size;
      this.#jobs.set(number, 'waiting');
      const delayMs = chance(random, 25) ? random.below(700) : 0;
      return queue.add(number, { delayMs, backoffMs: 100, ...(chance(random, 30) && { keepResultMs: 600_000 }) });
    });
    await Promise.all(adds);
  }

  #work({ db, clock }: AppContext): void {
    const { random, scheduler } = this.context;
    const handle = async ({ data }: { readonly data: number }): Promise<void> => {
      const state = this.#jobs.get(data);
      if (state !== 'waiting' && state !== 'failed')
        scheduler.report(`client-full-store: job ${data} starts although it is ${state}`);
      this.#jobs.set(data, 'running');
      await sleep(clock, logUniform(random, 5, 500));
      const fails = state === 'waiting' && chance(random, 35);
      this.#jobs.set(data, fails ? 'failed' : 'done');
      if (fails) throw new Error('the handler failed');
    };
    const queue = new Queue<number>(db, 'q', { keepCompletedCount: pick(random, [undefined, 2, 100]) });
    queue.work(handle, { concurrency: 1 + random.below(2), onProblem: () => {} });
  }

  #drained(): Promise<void> {
    const { truth } = this.#store;
    return this.context.cluster.waitFor(() => {
      const [number] = [...this.#jobs].find(([, state]) => state !== 'done') ?? [];
      if (number !== undefined) return `client-full-store: job ${number} to run`;
      const [record] = truth.under('queue/q/job/', truth.lastRevision);
      return record && `client-full-store: ${record[0]} to be deleted`;
    }, 25_000);
  }
}
