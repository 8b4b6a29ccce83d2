/** Requests that are in flight while a member's process is paused, or its event loop is blocked. */
import { services } from '@quorate/proto';
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { put, range } = services.kv.methods;
const key = Buffer.from('key');
const pauseMs = 20_000;
const embeddedConfig = { ...memberDefaults, embedded: 'clustered' } as const;

/** Sends a write, a read and a lease request, pauses the member, and returns their errors. */
async function errorsAcrossPause({ requests, scheduler }: SimCluster, member: SimMember): Promise<unknown[]> {
  const responses = [
    requests.send(member, put, { key, value: key }),
    requests.send(member, range, { key }),
    requests.send(member, services.lease.methods.leaseTimeToLive, { id: 1n }),
  ];
  await scheduler.sleep(50);
  member.pause(pauseMs);
  return (await Promise.all(responses)).map(({ error }) => error);
}

test.each([1, 3])('a member of %i completes its requests after a pause that exceeds their timeout', async (size) => {
  const cluster = new SimCluster({ seed: 1, size, config: embeddedConfig });
  cluster.start();
  await cluster.simulate(async () => {
    await cluster.converge();
    const member = cluster.members.find((one) => one !== cluster.leader()) ?? cluster.leader()!;
    member.hangDisk(pauseMs + 300);
    if (size > 1) cluster.leader()!.pause(500);
    expect(await errorsAcrossPause(cluster, member)).toEqual([undefined, undefined, undefined]);
  });
});

test('without a quorum, they time out once the member has run for the timeout', async () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: embeddedConfig });
  cluster.start();
  await cluster.simulate(async () => {
    await cluster.converge();
    const leader = cluster.leader()!;
    for (const member of cluster.members) if (member !== leader) member.crash('power');
    const startedMs = cluster.scheduler.nowMs;
    expect(await errorsAcrossPause(cluster, leader)).toEqual(
      Array(3).fill(expect.stringMatching(/^timeout|^noLeader/)),
    );
    expect(Math.round((cluster.scheduler.nowMs - startedMs - pauseMs) / 1_000)).toBe(6);
  });
});

test('kvd does not propose a write that has waited for a leader since before a long pause', async () => {
  const cluster = new SimCluster({ seed: 1, size: 3, config: memberDefaults });
  cluster.start();
  await cluster.simulate(async () => {
    const { requests, scheduler } = cluster;
    await cluster.converge();
    const member = cluster.members.find((one) => one !== cluster.leader())!;
    for (const other of cluster.members) if (other !== member) other.pause(6_000);
    await scheduler.sleep(5_000);
    const stale = requests.send(member, put, { key, value: Buffer.from('stale') });
    await scheduler.sleep(50);
    member.pause(pauseMs);
    expect((await stale).error).toMatch(/^timeout/);
    await cluster.converge();
    expect((await requests.send(member, range, { key })).response?.kvs).toEqual([]);
  });
});
