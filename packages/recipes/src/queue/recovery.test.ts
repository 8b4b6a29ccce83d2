import { expect, test, vi } from 'vitest';
import { QueueCluster } from './testing/queue-cluster.ts';

test('recovers the jobs of a crashed worker in shared requests', async () => {
  const cluster = new QueueCluster<number>();
  const jobCount = 100;
  await cluster.settle(Promise.all(Array.from({ length: jobCount }, (_, i) => cluster.queue.add(i, { attempts: 1 }))));
  const crashing = cluster.work(() => new Promise(() => {}), { concurrency: jobCount });
  await cluster.clock.run(1_000);
  const survivor = cluster.work(() => {});
  await cluster.clock.run(1_000);
  crashing.kill();
  const beforeCall = vi.spyOn(cluster, 'beforeCall');

  await cluster.clock.run(12_000);

  expect(beforeCall.mock.calls.length).toBeLessThan(jobCount / 4);
  expect(await cluster.settle(cluster.queue.counts())).toMatchObject({ active: 0, dead: jobCount });
  await cluster.settle(survivor.worker.close());
});
