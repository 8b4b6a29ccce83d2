/**
 * Members treat their disks as embedded ones do, and any write, allocation or sync can fail with
 * ENOSPC. A member that has opened must wait for space instead of exiting, and accept writes again
 * afterward. While one disk stays full, the other members must be able to acquire a lock. While all
 * are full, a follower must keep its leases alive. The other workloads, or the topology, check that no acknowledged write is lost.
 */
import { type Random, sleep } from '@quorate/base';
import { isNoSpace, isTransient } from '@quorate/client/internal';
import { services } from '@quorate/proto';
import { chance, logUniform, pick, shuffled } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { FaultContext, FaultType } from '../faults/injector.ts';
import { crash, drawCrashKind, hostCondition, restart } from '../faults/process-faults.ts';
import { embeddedTopologies, type Handle } from './topology/topology.ts';
import type { Workload, WorkloadContext, WorkloadType } from './workload.ts';

/** The weights let these faults outnumber those of a topology. */
const faults: readonly FaultType[] = [
  { name: 'no-space', weight: 90, inject: runOutOfSpace },
  { name: 'exit-without-space', weight: 60, restarts: true, inject: exitDuringWait },
  { name: 'outage-after-no-space', weight: 60, restarts: true, inject: losePowerAfterWait },
];

const lockName = Buffer.from('full-disks/lock');
/** The TTLs, in seconds, of the waiter on the full member, and of the leases that must outlast the drill. */
const waiterTtl = 6;
const lastingTtl = 240;

export const fullDiskWorkload: WorkloadType = {
  name: 'full-disks',
  isOnlyMain: true,
  sizes: [1, 1, 3, 3, 3],
  faults,
  start({ cluster, random }) {
    cluster.limitsToDisk = true;
    const drill = (): Promise<void> =>
      chance(random, 70) ? lockDuringFullDisk(cluster, random) : renewDuringFullDisks(cluster, random);
    return { probe: () => putOnEachMember(cluster), drill };
  },
};

/** Runs without other client workloads, which take `noSpace` for a violation. */
export const embeddedFullDiskWorkload: WorkloadType = {
  name: 'client-full-disks',
  testsClient: true,
  isOnlyMain: true,
  excludes: ['remote', 'client-calm'],
  faults,
  start: startWriters,
};

function runOutOfSpace(context: FaultContext): string {
  const { random } = context;
  // A low share lets a retry get past its first steps.
  const noSpacePercent = pick(random, [10, 30, 60, 100]);
  const isDiskFull = chance(random, 20);
  const text = `${isDiskFull ? 'has a full disk, and ' : ''}runs out of space in ${noSpacePercent}% of its operations`;
  return hostCondition({ noSpacePercent, isDiskFull }, text)(context);
}

function exitDuringWait(context: FaultContext): string {
  const { victim, cluster, injector, random } = context;
  const exit = (): void => {
    const text = chance(random, 25) ? restart(context) : crash(context, [victim], drawCrashKind(context));
    if (text !== undefined) cluster.trace.addFault(text);
  };
  victim.at('noSpace', () => injector.after(logUniform(random, 1, 500) - 1, exit));
  return `${runOutOfSpace(context)}, and will exit while it waits`;
}

/** Exposes a retry that did not make its write durable, before a snapshot replaces that part of the log. */
function losePowerAfterWait(context: FaultContext): string {
  const { cluster, injector, random, forMs } = context;
  injector.after(forMs + logUniform(random, 1, 2_500), () =>
    cluster.trace.addFault(crash(context, cluster.members, 'power')),
  );
  return `${runOutOfSpace(context)}, and all members will lose power afterward`;
}

async function putOnEachMember(cluster: SimCluster): Promise<void> {
  const request = { key: Buffer.from('full-disks/probe'), value: Buffer.alloc(100) };
  for (const member of cluster.members) {
    await cluster.retry(`a put on ${member.name}`, () =>
      cluster.requests.send(member, services.kv.methods.put, request),
    );
  }
}

/** Fills the disk of a member on which a client waits for a lock, and keeps renewing. Another member must still get that lock. */
async function lockDuringFullDisk(cluster: SimCluster, random: Random): Promise<void> {
  const { requests, scheduler } = cluster;
  const { leaseGrant, leaseKeepAlive, leaseRevoke } = services.lease.methods;
  const { lock } = services.lock.methods;
  const voters = cluster.members.filter(({ running }) => running?.isLearner === false);
  if (voters.length < 3) return;
  const [full, healthy] = shuffled(random, voters) as [SimMember, SimMember];
  const grant = async (ttl: number): Promise<bigint> =>
    (await cluster.retry('a lease grant', () => requests.send(healthy, leaseGrant, { ttl }))).id;
  const acquire = (what: string, lease: bigint): Promise<{ readonly key: Buffer }> =>
    cluster.retry(what, () => requests.send(healthy, lock, { name: lockName, lease }));
  const [first, last] = [await grant(lastingTtl), await grant(lastingTtl)];
  const { key } = await acquire('the acquisition of a free lock', first);

  const waiter = await grant(waiterTtl);
  let isOver = false;
  const renew = async (): Promise<void> => {
    for (; !isOver; await scheduler.sleep(1_000)) void requests.send(full, leaseKeepAlive, { id: waiter });
  };
  cluster.spawn(renew());
  void requests.send(full, lock, { name: lockName, lease: waiter });
  await scheduler.sleep(1_000);

  cluster.trace.addFault(`the disk of ${full.name} stays full while it waits for a lock`);
  full.conditions.isDiskFull = true;
  // A member notices a full disk only when it writes.
  const write = { key: Buffer.from('full-disks/probe') };
  await cluster.retry(`a put on ${healthy.name}`, () => requests.send(healthy, services.kv.methods.put, write));
  await scheduler.sleep(logUniform(random, 500, 5_000));
  await cluster.retry('an unlock', () => requests.send(healthy, services.lock.methods.unlock, { key }));
  await acquire(`a lock on ${healthy.name} while the disk of ${full.name} is full`, last);

  isOver = true;
  full.conditions.isDiskFull = false;
  for (const id of [first, last]) await requests.send(healthy, leaseRevoke, { id });
}

/** Fills all disks. Once the leader is stalled, no member can get ahead, so a stalled follower must renew leases. */
async function renewDuringFullDisks(cluster: SimCluster, random: Random): Promise<void> {
  const { requests, scheduler } = cluster;
  const { leaseGrant, leaseKeepAlive, leaseRevoke } = services.lease.methods;
  const leader = await cluster.converge();
  const followers = cluster.members.filter((member) => member !== leader && member.running?.isLearner === false);
  if (followers.length === 0) return;
  const follower = pick(random, followers);
  const { id } = await cluster.retry('a lease grant', () => requests.send(follower, leaseGrant, { ttl: lastingTtl }));

  cluster.trace.addFault(`all disks stay full while ${follower.name} renews a lease`);
  for (const { conditions } of cluster.members) conditions.isDiskFull = true;
  void requests.send(leader, services.kv.methods.put, { key: Buffer.from('full-disks/probe') });
  await scheduler.sleep(logUniform(random, 500, 5_000));
  // A leader that cannot apply a committed entry renews no lease, not even for its own callers.
  const { error } = await requests.send(leader, leaseKeepAlive, { id });
  if (error === undefined)
    await cluster.retry(`a renewal on ${follower.name} while all disks are full`, () =>
      requests.send(follower, leaseKeepAlive, { id }),
    );

  for (const { conditions } of cluster.members) conditions.isDiskFull = false;
  await cluster.retry('a put after the disks were full', () =>
    requests.send(follower, services.kv.methods.put, { key: Buffer.from('full-disks/probe') }),
  );
  await requests.send(follower, leaseRevoke, { id });
}

/** Adds to the topology's own sparse writes, so that a write is usually in flight when the space runs out. */
function startWriters({ cluster, random, tally }: WorkloadContext): Workload {
  const topology = embeddedTopologies.get(cluster);
  // Shrinking can remove the topology.
  if (topology === undefined) return {};
  const acknowledged: string[] = [];
  const rejected = cluster.sometimes.declare('client-full-disks: a write is rejected for lack of space', 10);
  let count = 0;
  const main = async ({ db, clock }: Handle): Promise<void> => {
    while (!topology.isHealthy) {
      const key = `full-disks/${count++}`;
      try {
        await db.kv.put(key, Buffer.alloc(logUniform(random, 1, 2_000)));
        acknowledged.push(key);
        tally('calls through replicas');
      } catch (error) {
        rejected(isNoSpace(error));
        if (!isTransient(error) && !isNoSpace(error)) throw error;
      }
      await sleep(clock, logUniform(random, 10, 300));
    }
  };
  cluster.limitsToDisk = true;
  for (const name of ['writer 1', 'writer 2']) topology.run({ name, isReliable: false, main });
  const { truth } = cluster;
  return {
    check: () => acknowledged.filter((key) => !truth.at(key, truth.lastRevision)).map((key) => `${key} is lost`),
  };
}
