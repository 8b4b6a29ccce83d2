import type { Client } from '@quorate/client';
import { expect, test } from 'vitest';
import { Queue } from '../../queue.ts';
import type { JobHandler } from '../job.ts';
import type { JobOptions } from '../stored-job.ts';
import { collect, QueueCluster } from '../testing/queue-cluster.ts';

const never = (): Promise<never> => new Promise(() => {});
const healthy = ['a', 'b', 'c', 'd'];

/**
 * Runs a process that the job `crash` kills after `crashMs`, and restarts it. It also works on the
 * queue `other` of a namespace. Returns the attempts that have started.
 */
function supervise(cluster: QueueCluster<string>, crashMs: number, started: string[] = []): string[] {
  const handler: JobHandler<string> = async ({ data, attempt }) => {
    started.push(`${data} ${attempt}`);
    if (data !== 'crash') return cluster.sleep(20_000);
    if (crashMs > 0) await cluster.sleep(crashMs);
    cluster.clock.after(1_000, () => supervise(cluster, crashMs, started));
    kill();
    for (const lease of [...cluster.leases.keys()]) cluster.endLease(lease);
    return never();
  };
  const start = (db: Client): JobHandler<string> => {
    new Queue<string>(db.namespace('app/'), 'other').work(handler, { concurrency: 8, onFailed() {} });
    return handler;
  };
  const { kill } = cluster.startWorker(start, { concurrency: 8 });
  return started;
}

/** Lets a worker die with all waiting jobs, `count` times. */
async function crash(cluster: QueueCluster<string>, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    const { kill } = cluster.work(never, { concurrency: 1_000 });
    await cluster.clock.run(20_000);
    kill({ expiresAfterMs: 0 });
  }
}

test.each<[JobOptions, number]>([
  [{}, 10_000],
  [{ attempts: 3 }, 10_000],
  [{ attempts: 2 }, 10_000],
  // The other jobs are claimed in the same request, and the process dies before it can defer them.
  [{ attempts: 2, backoffMs: 0 }, 0],
  [{ backoffMs: 0 }, 0],
])('only the job that crashes its process dies, with %o and a crash after %i ms', async (options, crashMs) => {
  const cluster = new QueueCluster<string>();
  await cluster.queue.addAll(['crash', ...healthy], options);
  const started = supervise(cluster, crashMs);
  await cluster.clock.run(300_000);

  const { attempts = 5 } = options;
  expect(await collect(cluster.queue.dead())).toMatchObject([{ data: 'crash', error: { crashes: attempts } }]);
  expect(await cluster.queue.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 1 });
  expect(started.filter((one) => one.startsWith('crash'))).toHaveLength(attempts);
});

test('protects jobs that have fewer attempts, and those of another queue', async () => {
  const cluster = new QueueCluster<string>();
  const other = new Queue<string>(cluster.db.namespace('app/'), 'other');
  await cluster.queue.add('crash');
  await other.addAll(healthy, { attempts: 2 });
  supervise(cluster, 10_000);
  await cluster.clock.run(300_000);

  expect(await other.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
  expect(await cluster.queue.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 1 });
});

test.each([
  { attempts: 5, crashes: 2, active: 4 },
  { attempts: 5, crashes: 3, active: 1 },
  { attempts: 25, crashes: 4, active: 4 },
  { attempts: 2, crashes: 1, active: 1 },
])('after $crashes crashes, runs $active jobs with $attempts attempts alongside new ones', async (one) => {
  const cluster = new QueueCluster<string>();
  await cluster.queue.addAll(healthy, { attempts: one.attempts });
  await crash(cluster, one.crashes);
  const started: string[] = [];
  cluster.work(({ data }) => started.push(data) && never(), { concurrency: 8 });
  await cluster.clock.run(20_000);
  await cluster.queue.addAll(['new', 'new']);
  await cluster.clock.run(100);

  expect(started.slice(one.active)).toEqual(['new', 'new']);
});

test('an interrupted job can wait for the result of another one', async () => {
  const cluster = new QueueCluster<string>();
  const options = { attempts: 2, backoffMs: 0, keepResultMs: 600_000 };
  await cluster.queue.add('parent', { ...options, id: 'parent', priority: 1 });
  await cluster.queue.add('child', { ...options, id: 'child' });
  await crash(cluster, 1);
  const completed: string[] = [];
  const handler: JobHandler<string> = async ({ id }) => {
    if (id === 'parent') await cluster.queue.result('child');
    completed.push(id);
  };
  cluster.work(handler, { concurrency: 8 });
  await cluster.clock.run(65_000);

  expect(completed).toEqual(['child', 'parent']);
});

test.each([
  { attempts: 2, crashes: 1 },
  { attempts: 5, crashes: 3 },
])('a job that hangs delays the next one by a minute for each of its $crashes crashes', async (one) => {
  const cluster = new QueueCluster<string>();
  await cluster.queue.addAll(healthy, { attempts: one.attempts, backoffMs: 0 });
  await crash(cluster, one.crashes);
  cluster.work(never, { concurrency: 8 });
  await cluster.clock.run(5_500);
  const activeCounts: number[] = [];
  for (const _ of healthy) {
    activeCounts.push((await cluster.queue.counts()).active);
    await cluster.clock.run(one.crashes * 60_000);
  }

  expect(activeCounts).toEqual([1, 2, 3, 4]);
});

test('the rate of deferrals does not grow with the number of waiting jobs', async () => {
  const cluster = new QueueCluster<string>();
  await cluster.settle(cluster.queue.addAll(Array(200).fill('a'), { attempts: 2 }));
  await crash(cluster, 1);
  cluster.work(never, { concurrency: 200 });
  await cluster.clock.run(5_000);
  let claimCount = 0;
  cluster.onTxn = (txn) => {
    claimCount +=
      JSON.stringify(txn, (_, value) => (typeof value === 'bigint' ? 0 : value)).split('"prevKv":true').length - 1;
  };
  await cluster.clock.run(10_000);

  expect(claimCount).toBe(100);
});

test('a job that snoozes is no longer isolated', async () => {
  const cluster = new QueueCluster<string>();
  await cluster.queue.addAll(healthy, { attempts: 2 });
  await crash(cluster, 1);
  const snoozed = new Set<string>();
  const handler: JobHandler<string> = (job) => (snoozed.has(job.id) ? never() : snoozed.add(job.id) && job.snooze(0));
  cluster.work(handler, { concurrency: 8 });
  await cluster.clock.run(10_000);

  expect(await cluster.queue.counts()).toEqual({ ready: 0, delayed: 0, active: 4, dead: 0 });
});

test('a full store does not keep suspects from running', async () => {
  const cluster = new QueueCluster<string>();
  await cluster.queue.addAll(healthy, { attempts: 2, backoffMs: 0 });
  await crash(cluster, 1);
  // The store fills up between the claims and the next writes.
  cluster.onTxn = () => {
    cluster.isFull ||= cluster.failures.length > 0 && cluster.queueKeys.some((key) => key.startsWith('active/'));
  };
  cluster.work(() => {}, { concurrency: 8 });
  await cluster.clock.run(10_000);

  expect(cluster.isFull).toBe(true);
  expect(await cluster.queue.counts()).toEqual({ ready: 0, delayed: 0, active: 0, dead: 0 });
});

test.each([
  ['uses no attempt of a suspect that had not started', '07@1000', 1],
  ['uses an attempt of a suspect that a worker of 0.17.0 had claimed', '7@1000', 2],
])('a crash %s', async (_, claim, attempts) => {
  const cluster = new QueueCluster<string>();
  const error = { message: 'worker first died', atMs: 0, crashes: 1 };
  const record = { data: 'a', priority: 0, attempts: 5, backoffMs: 0, failed: 1, error, place: '' };
  cluster.put('queue/tasks/job/a', JSON.stringify(record));
  cluster.put('queue/tasks/active/second/a', claim);
  await cluster.queue.pause();
  cluster.work(never);
  await cluster.clock.run(1_000);

  expect(await cluster.queue.get('a')).toMatchObject({ attempts, error: { crashes: attempts } });
});
