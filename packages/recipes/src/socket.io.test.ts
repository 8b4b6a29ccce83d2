import { MiniCluster } from '@quorate/client/testing';
import { expect, onTestFinished, test } from 'vitest';
import { createAdapter } from './socket.io.ts';

test('replicas find each other under a version of Socket.IO that does not call init', async () => {
  const cluster = new MiniCluster();
  const problems: unknown[] = [];
  const Adapter = createAdapter(cluster.client(), { onProblem: (problem) => problems.push(problem) });
  const adapters = [1, 2].map(() => new Adapter({ name: '/', server: {} }));
  onTestFinished(async () => {
    await cluster.clock.settle(Promise.all(adapters.map((adapter) => adapter.close())));
  });
  await cluster.clock.run(1_000);
  expect(problems).toEqual([]);
  expect(await Promise.all(adapters.map((adapter) => adapter.serverCount()))).toEqual([2, 2]);
});
