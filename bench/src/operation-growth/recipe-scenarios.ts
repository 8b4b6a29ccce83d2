/** Growth scenarios for the job queue, the scheduler, the rate limiter and the cache. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Cache } from 'quorate/cache';
import { Queue } from 'quorate/queue';
import { RateLimiter } from 'quorate/rate-limiter';
import { schedule } from 'quorate/scheduler';
import { burst, countdown, repeat, type Scenario, sample, sampleCount, type Trial } from './scenario.ts';

const queued = { grows: 'queued jobs', size: 2_000 };
const rate = { points: 1e9, duration: 600 };

export const recipeScenarios: readonly Scenario[] = [
  {
    operation: 'add a job',
    ...queued,
    run: ({ client, size, measure }) => measure(size, () => addJobs(new Queue(client, 'jobs'), size)),
  },
  {
    operation: 'run a job',
    ...queued,
    async run(trial) {
      await addJobs(new Queue(trial.client, 'jobs'), trial.size);
      await runJobs(trial, trial.size);
    },
  },
  {
    operation: 'run a job',
    grows: 'delayed jobs',
    size: 2_000,
    async run(trial) {
      const queue = new Queue<number>(trial.client, 'jobs');
      await addJobs(queue, trial.size, { delayMs: 3_600_000 });
      await addJobs(queue, sampleCount);
      await runJobs(trial, sampleCount);
    },
  },
  {
    operation: 'run a job',
    grows: 'workers',
    size: 3,
    async run(trial) {
      await addJobs(new Queue(trial.client, 'jobs'), sampleCount);
      await runJobs(trial, sampleCount, trial.size);
    },
  },
  {
    operation: 'recover a job',
    grows: 'crashed jobs',
    size: 500,
    async run({ client, connect, size, measure }) {
      await addJobs(new Queue(client, 'jobs'), size, { attempts: 1 });
      const [started, recovered] = [countdown(size), countdown(size)];
      const crashing = connect();
      const hang = (): Promise<never> => new Promise(started.tick);
      new Queue(crashing, 'jobs').work(hang, { concurrency: size, onProblem: () => {}, onFailed: () => {} });
      await started.done;
      crashing.close();
      for (const { id } of (await client.lease.list()).leases) await client.lease.revoke(id);
      await measure(size, async () => {
        const worker = new Queue(client, 'jobs').work(() => {}, { onFailed: recovered.tick });
        await recovered.done;
        await worker.close();
      });
    },
  },
  {
    operation: 'count jobs',
    ...queued,
    async run(trial) {
      const queue = new Queue<number>(trial.client, 'jobs');
      await addJobs(queue, trial.size);
      await sample(trial, () => queue.counts());
    },
  },
  {
    operation: 'clear a queue, per job',
    ...queued,
    async run({ client, size, measure }) {
      const queue = new Queue<number>(client, 'jobs');
      await addJobs(queue, size);
      await measure(size, () => queue.clear());
    },
  },
  {
    operation: 'start and close a schedule',
    grows: 'schedules',
    size: 50,
    run: ({ client, size, measure }) =>
      measure(size, async () => {
        const all = Array.from({ length: size }, (_, i) => schedule(client, `s${i}`, { cron: '0 0 1 1 *' }, () => {}));
        // A schedule has started once it has registered its process and stored its expression.
        while ((await client.kv.get('queue/schedule:', { prefix: true, countOnly: true })).count < 2 * size)
          await sleep(50);
        await Promise.all(all.map((each) => each.close()));
      }),
  },
  {
    operation: 'rate limiter',
    grows: 'keys',
    size: 2_000,
    run({ client, size, measure }) {
      const limiter = new RateLimiter(client, 'api', rate);
      return measure(size, () => burst(size, (i) => limiter.consume(String(i))));
    },
  },
  {
    operation: 'rate limiter, one key',
    grows: 'callers',
    size: 2_000,
    run({ client, size, measure }) {
      const limiter = new RateLimiter(client, 'api', rate);
      return measure(size, () => burst(size, () => limiter.consume('tenant')));
    },
  },
  {
    operation: 'cache miss',
    grows: 'entries',
    size: 1_000,
    async run({ client, size, measure }) {
      const cache = new Cache<number>(client, 'cache', { ttl: 600 });
      await measure(size, () => repeat(size, (i) => cache.get(String(i), () => i)));
      cache.close();
    },
  },
];

function addJobs(queue: Queue<number>, count: number, options: object = {}): Promise<unknown> {
  return burst(count, (i) => queue.add(i, options));
}

/**
 * Measures `workerCount` workers, each with its own client, until they have completed `count` jobs.
 */
function runJobs({ connect, measure }: Trial, count: number, workerCount = 1): Promise<void> {
  return measure(count, async () => {
    const { done, tick } = countdown(count);
    const work = () => new Queue(connect(), 'jobs').work(() => {}, { concurrency: 20, onCompleted: tick });
    const workers = Array.from({ length: workerCount }, work);
    await done;
    await Promise.all(workers.map((worker) => worker.close()));
  });
}
