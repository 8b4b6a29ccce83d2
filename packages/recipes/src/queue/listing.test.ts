/** The cost of a list of jobs depends on its limit, and not on the length of the queue. */
import { expect, test, vi } from 'vitest';
import { Queue } from '../queue.ts';
import { collect, QueueCluster } from './testing/queue-cluster.ts';

const jobs = Array.from({ length: 130 }, (_, i) => i);

/** Returns the data of the listed jobs, and the number of keys in each range that was read. */
async function listed(cluster: QueueCluster<number>, list: () => AsyncIterable<{ readonly data: number }>) {
  const get = vi.spyOn(cluster.db.kv, 'get');
  const data = (await cluster.settle(collect(list()))).map((job) => job.data);
  const pages = get.mock.settledResults.map(({ value }) => value.kvs.length);
  get.mockRestore();
  return { data, pages };
}

test.for([1, 20, 60])('a list of %i waiting jobs reads as many index keys', async (limit) => {
  const cluster = new QueueCluster<number>();
  const { queue } = cluster;
  await queue.addAll(jobs);
  await queue.addAll(jobs, { delayMs: 60_000 });
  for (const state of ['ready', 'delayed'] as const)
    expect(await listed(cluster, () => queue.list(state, { limit }))).toEqual({
      data: jobs.slice(0, limit),
      pages: [limit],
    });
});

test('a list continues with the next page if a job of its first one is gone', async () => {
  const cluster = new QueueCluster<number>();
  const { db, queue } = cluster;
  const first = await queue.add(0);
  await queue.addAll(jobs.slice(1, 5));
  const txn = db.kv.txn;
  vi.spyOn(db.kv, 'txn').mockImplementationOnce(async (request, call) => {
    await new Queue(cluster.connect(), 'tasks').remove(first);
    return txn(request, call);
  });
  expect(await listed(cluster, () => queue.list('ready', { limit: 2 }))).toEqual({ data: [1, 2], pages: [2, 2] });
});

test('lists of dead and completed jobs read no record beyond their limit', async () => {
  const cluster = new QueueCluster<number>();
  const queue = new Queue<number>(cluster.db, 'tasks', { keepCompletedCount: jobs.length });
  await queue.addAll(jobs, { attempts: 1 });
  const handler = ({ data }: { readonly data: number }): void => {
    if (data % 2 === 0) throw new Error('failed');
  };
  const worker = queue.work(handler, { concurrency: 10, onFailed() {} });
  await cluster.clock.run(10_000);
  await cluster.settle(worker.close());
  expect((await listed(cluster, () => queue.list('dead', { limit: 60 }))).pages).toEqual([50, 10]);
  expect((await listed(cluster, () => queue.history.list({ limit: 60 }))).pages).toEqual([50, 10]);
});
