/** Nothing accumulates in the log of a leader that cannot commit, because the disks are full. */
import { services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SimCluster, type SimConfig } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { deleteRange, put } = services.kv.methods;
const { leaseGrant, leaseKeepAlive } = services.lease.methods;
const key = Buffer.from('key');
const leaseIds = Array.from({ length: 50 }, (_, i) => BigInt(i + 1));

interface Writer {
  readonly size?: number;
  readonly config?: SimConfig;
  /** Runs before the disks fill. */
  prepare?(cluster: SimCluster, leader: SimMember): Promise<unknown>;
  /** Runs every five seconds while they are full. */
  repeat?(cluster: SimCluster, leader: SimMember): void;
}

function grantLeases({ requests }: SimCluster, leader: SimMember, ttl: number): Promise<unknown> {
  return Promise.all(leaseIds.map((id) => requests.send(leader, leaseGrant, { id, ttl })));
}

async function rewriteKey({ requests }: SimCluster, leader: SimMember): Promise<void> {
  for (let i = 0; i < 5; i++) await requests.send(leader, put, { key });
}

const writers: Record<string, Writer> = {
  'the expiry of leases': { prepare: (cluster, leader) => grantLeases(cluster, leader, 10) },
  'lease checkpoints': {
    config: { leaseCheckpoint: true },
    prepare: (cluster, leader) => grantLeases(cluster, leader, 3_600).then(() => cluster.scheduler.sleep(280_000)),
  },
  'renewals that clear a checkpoint': {
    config: { leaseCheckpoint: true },
    prepare: (cluster, leader) => grantLeases(cluster, leader, 3_600).then(() => cluster.scheduler.sleep(310_000)),
    repeat: ({ requests }, leader) => {
      for (const id of leaseIds) void requests.send(leader, leaseKeepAlive, { id });
    },
  },
  'periodic compaction': { config: { autoCompaction: { mode: 'periodic', periodMs: 10_000 } }, prepare: rewriteKey },
  'retried deletes': { repeat: ({ requests }, leader) => void requests.send(leader, deleteRange, { key }) },
  "probes of the followers' disks": { size: 3 },
};

test.each(Object.entries(writers))('the log does not grow from %s', (_name, { size = 1, config = {}, ...writer }) => {
  const cluster = new SimCluster({ seed: 1, size, config });
  cluster.limitsToDisk = true;
  cluster.start();
  return cluster.simulate(async () => {
    const leader = await cluster.converge();
    const lastIndexAfter = async (ms: number): Promise<number> => {
      for (let left = ms; left > 0; left -= 5_000) {
        writer.repeat?.(cluster, leader);
        await cluster.scheduler.sleep(5_000);
      }
      return leader.running!.lastLogPosition.index;
    };
    await writer.prepare?.(cluster, leader);
    for (const { conditions } of cluster.members) conditions.noSpacePercent = 100;
    void cluster.requests.send(leader, put, { key });
    const firstIndex = await lastIndexAfter(5_000);
    expect((await lastIndexAfter(60_000)) - firstIndex).toBe(0);

    for (const { conditions } of cluster.members) conditions.noSpacePercent = 0;
    await cluster.retry('a put', () => cluster.requests.send(leader, put, { key }));
    await cluster.scheduler.sleep(2_000);
    const { leases } = leader.running!.state;
    expect(leases.list().filter((id) => leases.ttlOf(id) < 60)).toEqual([]);
  });
});
