import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { runSeed } from './run-seed.ts';

test('a finished seed keeps no cluster in memory, even if its processes still listen to signals', async () => {
  setFlagsFromString('--expose-gc');
  const clusters: WeakRef<SimCluster>[] = [];
  const onCluster = (cluster: SimCluster): unknown => clusters.push(new WeakRef(cluster));
  for (const seed of [1, 2, 3]) await runSeed({ seed, workload: 'client-restores', onCluster });
  await setImmediate();
  runInNewContext('gc')();
  // The latest one may still be referenced by optimized code.
  expect(clusters.slice(0, -1).filter((cluster) => cluster.deref() !== undefined).length).toBe(0);
});
