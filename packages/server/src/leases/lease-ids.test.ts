import { type LeaseId, SeededRandom } from '@quorate/base';
import { deadlineOf } from '@quorate/lease';
import { expect, test } from 'vitest';
import { LeaseIds } from './lease-ids.ts';

const wallMs = 1_800_000_000_000;
const grantCount = 20_000;

test('pending grants of one second get distinct IDs with the same deadline', () => {
  const ids = new LeaseIds(new SeededRandom(1));
  const grants = Array.from({ length: grantCount }, () => ids.withDeadline(new Set(), 10, wallMs));
  expect(new Set(grants.map(({ id }) => id)).size).toBe(grantCount);
  expect(new Set(grants.map(({ id, ttl }) => deadlineOf(id, ttl)))).toEqual(new Set([wallMs + 10_000]));
  expect(grants.map(({ ttl }) => ttl).filter((ttl) => ttl === 10)).toHaveLength(4_096);
});

test('grants keep their deadline when other members have used the IDs of their second', () => {
  const members = [1, 2, 3, 4, 5].map((seed) => new LeaseIds(new SeededRandom(seed)));
  const leases = new Set<LeaseId>();
  const deadlines = new Set<number | undefined>();
  for (let i = 0; i < grantCount; i++) {
    const { id, ttl } = members[i % members.length]!.withDeadline(leases, 10, wallMs);
    leases.add(id);
    deadlines.add(deadlineOf(id, ttl));
  }
  expect([leases.size, deadlines]).toEqual([grantCount, new Set([wallMs + 10_000])]);
});
