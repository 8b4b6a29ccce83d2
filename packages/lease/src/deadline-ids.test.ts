import { randomId, SeededRandom } from '@quorate/base';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { deadlineOf, idWithDeadline, ordinaryTtl, serialCount } from './deadline-ids.ts';
import { leaseTtlMax } from './rules.ts';

test('an ID is positive, and its deadline is less than a second after the TTL', () => {
  const times = fc.integer({ min: 1, max: (2 ** 32 - 1) * 1_000 });
  fc.assert(
    fc.property(times, fc.integer({ min: 1, max: leaseTtlMax }), fc.nat(serialCount - 1), (wallMs, ttl, serial) => {
      const id = idWithDeadline(wallMs, ttl, serial)!;
      expect(id > 0n && id < 2n ** 63n).toBe(true);
      expect(deadlineOf(id, ttl)).toBe((Math.ceil(wallMs / 1_000) + ttl) * 1_000);
      expect(deadlineOf(id, ordinaryTtl(id, ttl))).toBeUndefined();
    }),
  );
});

test('the stored format does not change', () => {
  expect(idWithDeadline(1_700_000_000_000, 900, 7)).toBe(3639847847975714823n);
});

test('no ID holds a time before 1970 or after 2106', () => {
  expect([-1, 2 ** 32 * 1_000].map((wallMs) => idWithDeadline(wallMs, 900, 0))).toEqual([undefined, undefined]);
});

test('random, counted and negative IDs have no deadline', () => {
  const random = new SeededRandom(1);
  const ids = Array.from({ length: 10_000 }, (_, i) => [
    BigInt.asIntN(64, randomId(random)),
    BigInt(i),
    0x694d_77aa_9e38_0000n + BigInt(i),
  ]);
  expect(ids.flat().filter((id) => deadlineOf(id, 60) !== undefined)).toEqual([]);
});
