import { InternalRaftRequest } from '@quorate/proto';
import { beforeAll, expect, test } from 'vitest';
import { del, op, put, txn } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';
import { type LeaseKeys, type WriteCost, writeCostOf } from './write-cost.ts';

/** Lease 1 has 10,000 keys of 40 bytes, one of which is `attached`. */
const leases: LeaseKeys = {
  leaseOf: (key) => (key === 'attached' ? 1n : 0n),
  totalsOf: (lease) => (lease === 1n ? { keyCount: 10_000, keyBytes: 400_000 } : { keyCount: 0, keyBytes: 0 }),
};
let machine: TestStateMachine;

beforeAll(async () => {
  machine = await TestStateMachine.open();
  for (const [prefix, length] of Object.entries({ a: 4, b: 200, c: 1_000 }))
    for (let i = 0; i < 100; i++) machine.do({ put: put(`${prefix}${i}`.padEnd(length, '.')) });
  machine.do({ put: put('value', 'v'.repeat(10_000)) });
});

function costOf(fields: Partial<InternalRaftRequest>, bytesMax = Number.POSITIVE_INFINITY): WriteCost {
  return writeCostOf(machine.store.read(), leases, InternalRaftRequest.create(fields), bytesMax);
}

test('the cost of a range delete grows with the length of its keys', () => {
  const costs = [del('a', 'b'), del('b', 'c'), del('c', 'd')].map((deleteRange) => costOf({ deleteRange }).applyBytes);
  expect(costs).toEqual([32_900, 77_000, 457_000]);
});

test('counting stops beyond the limit', () => {
  expect(costOf({ deleteRange: del('a', '\0') }, 1_000).applyBytes).toBe(4 * 329);
});

test('a transaction costs as much as its more expensive branch', () => {
  const nested = op.txn([op.del('a', 'b')], [op.del('b', 'c')]);
  expect(costOf({ txn: txn(op.del('a', 'b'), nested) }).applyBytes).toBe(32_900 + 77_000);
});

test('a put that keeps its value costs three copies of it', () => {
  expect(costOf({ txn: txn(op.put('value', '', { ignoreValue: true })) }).applyBytes).toBeCloseTo(30_000, -3);
});

test('only a new key counts toward the cost of its lease', () => {
  const leaseBytes = ['attached', 'four'].map((key) => costOf({ put: put(key, '', { lease: 1n }) }).leaseBytes);
  expect(leaseBytes).toEqual([0, 4_100_000 + 329]);
});
