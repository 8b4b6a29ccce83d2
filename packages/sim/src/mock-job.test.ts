import { MiniCluster } from '@quorate/client/testing';
import { type ActiveJob, type Job, Queue } from '@quorate/recipes/queue';
import { expect, test } from 'vitest';
import { mockJob } from './mock-job.ts';

test('a handler observes the same as with a real job', async () => {
  const cluster = new MiniCluster();
  const db = cluster.client();
  const outcomeOf = async (call: () => unknown): Promise<unknown> => (async () => call())().catch(String);
  const observe = async (job: ActiveJob<unknown>): Promise<unknown[]> => [
    [job.id, job.attempt, job.data, job.signal.aborted],
    (await db.kv.txn({ compare: [job.isOwner()] })).succeeded,
    await outcomeOf(() => job.snooze(-1)),
    await outcomeOf(() => job.snooze(Number.NaN)),
    await outcomeOf(() => job.updateProgress(undefined)),
    await outcomeOf(() => job.updateProgress(50)),
    await outcomeOf(() => job.updateData(1n)),
    await outcomeOf(() => job.updateData({ at: new Date(1) })),
    job.data,
  ];
  const data = { at: new Date(0), missing: undefined };
  const queue = new Queue<unknown>(db, 'tasks');
  await queue.add(data, { id: 'a' });
  let real: unknown;
  const worker = queue.work(async (job) => {
    // The snoozed job would run again immediately.
    worker.pause();
    real = await observe(job);
  });
  await cluster.clock.run(1_000);
  expect(await observe(mockJob<unknown>({ id: 'a', data }))).toEqual(real);
});

test('records snoozes, progress and only the data that was stored', async () => {
  const job = mockJob({ data: { page: 1 } });
  const { snooze, updateData, updateProgress } = job;
  await updateProgress(10);
  await updateProgress(20);
  await updateData({ page: 2 });
  snooze(1_000);
  (job satisfies Job<{ page: number }>).data.page++;
  expect(job).toMatchObject({
    snoozedMs: 1_000,
    progressUpdates: [10, 20],
    storedData: { page: 2 },
    data: { page: 3 },
  });
});

test('does not own the job after its signal is aborted', async () => {
  const db = new MiniCluster().client();
  const job = mockJob({ data: 'a', signal: AbortSignal.abort() });
  const { succeeded } = await db.kv.txn({ compare: [job.isOwner()], success: [...job.finishOps()] });
  expect([succeeded, await job.updateProgress(1), await job.updateData('b')]).toEqual([false, false, false]);
  expect(job).toMatchObject({ progressUpdates: [], storedData: 'a', data: 'a' });
});
