import { SeededRandom } from '@quorate/base';
import { AlarmType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SimCluster } from '../cluster/sim-cluster.ts';
import { Client } from './kv.ts';

test('clients with many keys leave free space in a tiny quota', async () => {
  const config = { quotaBackendBytes: 40_000, compactOnNoSpace: true, disarmNoSpace: false };
  const cluster = new SimCluster({ seed: 1, size: 1, config });
  cluster.start();
  for (let i = 0; i < 8; i++)
    new Client(`c${i}`, { cluster, random: new SeededRandom(i), keyCount: 200, pauseMs: 20 }).start();
  await cluster.scheduler.run(8_000);
  expect(cluster.history.okCount).toBeGreaterThan(1_000);
  expect(cluster.members[0]!.running!.state.alarms.list(AlarmType.NOSPACE)).toEqual([]);
});
