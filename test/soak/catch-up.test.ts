/**
 * A follower that missed 100,000 writes of 2 kB catches up through one snapshot, while every put at
 * the leader succeeds. `npm run bench -- pauses --while catching` measures the latency of such puts.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import { HashKVRequest, services } from '@quorate/proto';
import { afterEach, expect, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { leaderOf } from '../support/cluster/storm.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../support/servers/kvd-process.ts';
import { OpenLoad } from '../support/workloads/open-load.ts';

const writes = scaled(100_000);
const valueBytes = 2_000;
const callers = 64;
const perSecond = 200;

const goal = { levelMs: 20_000 };

const open: { cluster: KvdCluster | undefined; load: OpenLoad | undefined } = { cluster: undefined, load: undefined };
afterEach(async () => {
  await open.load?.stop();
  await open.cluster?.close();
});

test(`a follower catches up after ${writes} writes while the leader keeps serving`, async () => {
  // By default, the leader would retain enough of its log to send no snapshot.
  const cluster = await KvdCluster.start(3, ['--kept-log-bytes', '0']);
  open.cluster = cluster;
  const leader = await leaderOf(cluster);
  const follower = cluster.members.find((member) => member !== leader)!;
  const client = new RawClient(leader.endpoint);
  await follower.kill('SIGKILL');
  await fill(client);
  const load = new OpenLoad({ client, perSecond, valueBytes });
  open.load = load;
  await pause(2_000);
  const startMs = performance.now();
  // In production, the follower has its own cores. Here, all of its threads get only the time that the others leave.
  follower.start({ prefix: ['chrt', '--idle', '0'] });
  const levelMs = await waitFor('the follower to be level', 600_000, () => levelSince(follower, leader, startMs));
  await load.stop();
  const metrics = await (await fetch(`http://${leader.endpoint}/metrics`)).text();
  const sent = /etcd_network_snapshot_send_success\{[^}]*\} (\d+)/.exec(metrics)?.[1];
  const figures = { levelS: levelMs / 1_000, failures: load.failures };
  console.log(JSON.stringify(figures));
  await expectEqual(cluster);
  expect(sent).toBe('1');
  expect(figures.failures).toBe(0);
  expect(levelMs).toBeLessThan(goal.levelMs);
  client.close();
});

async function fill(client: RawClient): Promise<void> {
  let next = 0;
  const value = Buffer.alloc(valueBytes, 'x');
  const run = async (): Promise<void> => {
    while (next < writes) await client.put(`fill/${next++}`, value, 60_000);
  };
  await Promise.all(Array.from({ length: callers }, run));
}

async function statusOf(member: KvdProcess) {
  const client = new RawClient(member.endpoint);
  try {
    return await client.status(10_000);
  } finally {
    client.close();
  }
}

/**
 * Returns the milliseconds since `startMs` at which the follower reached the leader's applied
 * index.
 */
async function levelSince(follower: KvdProcess, leader: KvdProcess, startMs: number): Promise<number | undefined> {
  const goalIndex = (await statusOf(leader)).raftAppliedIndex;
  const applied = await statusOf(follower).then(
    (status) => status.raftAppliedIndex,
    () => 0,
  );
  // The two members were queried in sequence, so allow a lag of a few puts.
  return applied >= goalIndex - perSecond / 10 ? performance.now() - startMs : undefined;
}

async function expectEqual(cluster: KvdCluster): Promise<void> {
  const hashes = await waitFor('all members equal', 300_000, async () => {
    const all = await Promise.all(
      cluster.members.map(async (member) => {
        const client = new RawClient(member.endpoint);
        const { hash, header } = await client.call(
          services.maintenance.methods.hashKV,
          HashKVRequest.create(),
          120_000,
        );
        client.close();
        return `${hash} at ${header?.revision}`;
      }),
    );
    return new Set(all).size === 1 ? all : undefined;
  });
  expect(hashes).toHaveLength(3);
}
