/**
 * Fills a tiny quota with history and gaps, again and again. Members must compact and defragment before
 * they reject a write, disarm the alarms that they raise when that is not possible, and keep the order
 * of each connection's writes.
 */
import { op } from '@quorate/client';
import { type ResponseHeader, services } from '@quorate/proto';
import { chance, pick } from '../cluster/random.ts';
import type { Result } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

const { put, txn, deleteRange } = services.kv.methods;
const { leaseGrant } = services.lease.methods;

interface WriteKind {
  readonly name: string;
  /** Whether it needs no space. */
  readonly isFree?: true;
  readonly hasNoKey?: true;
  readonly send: (key: Buffer) => Promise<Result<{ header: ResponseHeader | undefined }>>;
}

/** Number of writes in a row that a healthy quorum must accept. Together they exceed the quota. */
const streakMin = 40;

export const quotaWorkload: WorkloadType = {
  name: 'quota',
  // The smallest store has 12 KiB.
  settings: (random) => ({
    quotaBackendBytes: 40_000 + random.below(12_000),
    compactOnNoSpace: true,
    disarmNoSpace: true,
  }),
  start(context) {
    const { cluster, scheduler, random, tally } = context;
    cluster.gapFraction = pick(cluster.fork('gaps'), [0, 0.1, 0.7]);
    let healthy: readonly SimMember[] | undefined;
    const rejected = cluster.sometimes.declare('quota: a write is rejected', 1);
    const followed = cluster.sometimes.declare('quota: a delete succeeds behind a rejected write', 5);
    let streak = 0;
    let isStopped = false;
    const fill = async (): Promise<void> => {
      while (!isStopped && streak < streakMin) {
        const request = { key: Buffer.from(`fill/${random.below(2)}`), value: Buffer.alloc(1_500) };
        const sent = cluster.requests.send(pick(random, healthy ?? cluster.members), put, request);
        const { error } = await cluster.within(1_000, sent);
        if (error === 'noSpace') tally('writes rejected by the quota');
        rejected(error === 'noSpace');
        streak = error === undefined && healthy !== undefined ? streak + 1 : 0;
        await scheduler.sleep(random.below(100));
      }
    };
    const burst = async (): Promise<void> => {
      for (; healthy === undefined; await scheduler.sleep(random.below(200)))
        await checkWriteOrder(context, { rejected, followed });
    };
    cluster.spawn(fill());
    cluster.spawn(burst());
    return {
      healed(members) {
        healthy = members;
      },
      waitingFor: () => (streak < streakMin ? 'compactions to keep up with writes' : undefined),
      stop() {
        isStopped = true;
      },
    };
  },
};

/**
 * Starts writes of random kinds and sizes on one connection, and reports those that take effect out
 * of order. It uses the leader, because the simulated network reorders forwarded proposals. Only a
 * write that needs no space may overtake one that does, and never one of the same key.
 */
async function checkWriteOrder(
  { cluster, scheduler, random }: WorkloadContext,
  { rejected, followed }: Record<'rejected' | 'followed', MarkReached>,
): Promise<void> {
  const { requests } = cluster;
  const leader = cluster.leader();
  if (leader === undefined) return;
  const { term } = leader;
  // The largest value exceeds the quota.
  const value = (): Buffer => Buffer.alloc(chance(random, 2) ? 60_000 : pick(random, [1, 500, 4_000]));
  const kinds: readonly WriteKind[] = [
    { name: 'put', send: (key) => requests.send(leader, put, { key, value: value(), prevKv: random.below(2) === 0 }) },
    { name: 'transaction', send: (key) => requests.send(leader, txn, { success: [op.put(key, value())] }) },
    { name: 'grant', hasNoKey: true, send: () => requests.send(leader, leaseGrant, { ttl: 1 }) },
    { name: 'delete', isFree: true, send: (key) => requests.send(leader, deleteRange, { key, prevKv: true }) },
    {
      name: 'deleting transaction',
      isFree: true,
      send: (key) => requests.send(leader, txn, { success: [op.delete(key)] }),
    },
  ];
  const writes = Array.from({ length: 2 + random.below(5) }, () => ({
    ...pick(random, kinds),
    key: chance(random, 75) ? 'fill/ordered' : 'fill/other',
  }));
  const results = await Promise.all(
    requests.onOneConnection(() => writes.map(({ key, send }) => send(Buffer.from(key)))),
  );
  rejected(results.some(({ error }) => error === 'noSpace'));
  if (leader.term !== term) return;
  const headers = results.map(({ response }) => response?.header);
  for (const [i, earlier] of writes.entries()) {
    for (const [j, later] of writes.entries()) {
      const [first, second] = [headers[i], headers[j]];
      if (j <= i || second === undefined) continue;
      followed(later.isFree === true && results[i]!.error === 'noSpace');
      if (first === undefined || second.revision >= first.revision) continue;
      const sharesKey = !earlier.hasNoKey && earlier.key === later.key;
      if (!later.isFree || earlier.isFree || sharesKey)
        scheduler.report(`quota: a ${later.name} overtook the ${earlier.name} at revision ${first.revision}`);
    }
  }
}
