import { MemoryBackendFactory } from '@quorate/backend';
import { type LeaseId, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { Lessor } from '@quorate/lease';
import { KvError } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import type { ReadDone } from '../consensus/read-index.ts';
import { Revocations } from './revocations.ts';

const ttl = 10;

/** Expired leases on a member that applies each entry `appliedAfterMs` after it is proposed. */
async function setUp(count: number, appliedAfterMs: number) {
  const clock = new ManualClock();
  const backend = await new MemoryBackendFactory().forProcess({}).open('db');
  const lessor = Lessor.open({ backend, clock, meter: silentMeter });
  lessor.promote(0);
  for (let i = 1; i <= count; i++) lessor.grant(BigInt(i), ttl);
  clock.advance(ttl * 1_000);
  const cluster = { term: 1, confirm: (done: ReadDone) => clock.soon(() => done(undefined)), rejects: false };
  const proposed: { readonly id: LeaseId; readonly atMs: number }[] = [];
  const startedMs = clock.nowMs();
  const disk = { keysMax: Number.POSITIVE_INFINITY };
  const revocations = new Revocations({
    clock,
    reads: { confirm: (done) => cluster.confirm(done) },
    primary: () => (cluster.term === 0 ? undefined : lessor),
    term: () => cluster.term,
    propose: (id, done) => {
      if (cluster.rejects) return false;
      proposed.push({ id, atMs: clock.nowMs() - startedMs });
      clock.after(appliedAfterMs, () => {
        if (lessor.has(id)) lessor.revoke(id);
        done();
      });
      return true;
    },
    disk: { delaysExpiry: ({ keyCount }) => keyCount > disk.keysMax },
    timeoutMs: 7_000,
  });
  return { clock, lessor, cluster, disk, proposed, revocations };
}

test('revokes 20,000 leases within 3 s on an idle cluster', async () => {
  const { clock, lessor, proposed, revocations } = await setUp(20_000, 10);
  revocations.start();
  clock.advance(3_000);
  expect(lessor.size).toBe(0);
  expect(proposed).toHaveLength(20_000);
  expect(clock.timerCount).toBe(0);
});

test.each([
  ['leaves 80% of the time to other writes', 20, 100],
  ['revokes at least 1,000 leases/s under any load', 150, 500],
  ['starts the next round even if the previous one is slow', 3_000, 500],
])('%s', async (_name, appliedAfterMs, roundMs) => {
  const { clock, proposed, revocations } = await setUp(20_000, appliedAfterMs);
  revocations.start();
  clock.advance(4 * roundMs);
  const counts = [0, 1, 2, 3, 4].map((round) => proposed.filter(({ atMs }) => atMs === round * roundMs).length);
  expect(counts).toEqual([500, 500, 500, 500, 500]);
  expect(proposed).toHaveLength(2_500);
});

test('revokes only after a quorum confirms the leader, and only in the same term', async () => {
  const { clock, cluster, proposed, revocations } = await setUp(10, 4);
  const asked: ReadDone[] = [];
  cluster.confirm = (done) => void asked.push(done);
  revocations.start();
  revocations.start();
  clock.advance(1_000);
  expect([asked.length, proposed.length]).toEqual([1, 0]);
  cluster.term = 2;
  asked[0]!(undefined);
  revocations.start();
  asked[1]!(new KvError('timeout'));
  expect(proposed).toEqual([]);
  revocations.start();
  asked[2]!(undefined);
  expect(proposed).toHaveLength(10);
});

test('retries a revocation that was rejected or lost', async () => {
  const { clock, lessor, cluster, proposed, revocations } = await setUp(10, 4);
  cluster.rejects = true;
  revocations.start();
  clock.advance(50);
  cluster.rejects = false;
  clock.advance(7_000);
  revocations.start();
  clock.advance(100);
  expect(lessor.size).toBe(0);
  expect(proposed).toHaveLength(10);
});

test('revokes nothing after stop, even when a round in flight is applied', async () => {
  const { clock, proposed, revocations } = await setUp(1_000, 4);
  revocations.start();
  clock.advance(2);
  revocations.stop();
  clock.advance(1_000);
  expect([proposed.length, clock.timerCount]).toEqual([500, 0]);
});

test('leaves a lease whose tombstones do not fit for a later round, and continues with the others', async () => {
  const { clock, lessor, disk, proposed, revocations } = await setUp(3, 4);
  vi.spyOn(lessor, 'totalsOf').mockImplementation((id) => ({ keyCount: id === 1n ? 1_000 : 1, keyBytes: 0 }));
  disk.keysMax = 1;
  revocations.start();
  clock.advance(400);
  expect(lessor.list()).toEqual([1n]);
  disk.keysMax = 1_000;
  clock.advance(200);
  revocations.start();
  clock.advance(10);
  expect([lessor.size, proposed.length]).toEqual([0, 3]);
});
