import fc from 'fast-check';
import { expect, test } from 'vitest';
import { binarySearch } from './binary-search.ts';

test('returns the first matching index, and probes only inside the range', () => {
  const bound = fc.oneof(
    fc.nat(20),
    fc.nat().map((value) => value * 1_000),
  );
  fc.assert(
    fc.property(bound, bound, bound, (low, length, first) => {
      const high = low + length;
      const found = binarySearch(low, high, (index) => {
        expect(index >= low && index < high).toBe(true);
        return index >= first;
      });
      expect(found).toBe(Math.min(Math.max(first, low), high));
    }),
  );
});
