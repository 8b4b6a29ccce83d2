import fc from 'fast-check';
import { expect, test } from 'vitest';
import { excessOf } from './history-limit.ts';

const limit = { countMax: 1_000, sizeBytesMax: 50_000 };

test('keeps history within both limits, and cuts it to half of an exceeded limit', () => {
  expect(excessOf({ count: 0, sizeBytes: 0 }, limit)).toBe(0);
  expect(excessOf({ count: 1_000, sizeBytes: 50_000 }, limit)).toBe(0);
  expect(excessOf({ count: 1_200, sizeBytes: 10 }, limit)).toBe(700);
  expect(excessOf({ count: 10, sizeBytes: 250_000 }, limit)).toBe(9);
  expect(excessOf({ count: 4_000, sizeBytes: 100_000 }, limit)).toBe(3_500);
});

test('with equal-sized versions, the remainder is within the limit and close to half of it', () => {
  const size = fc.record({ count: fc.integer({ min: 1, max: 10_000_000 }), each: fc.integer({ min: 1, max: 5_000 }) });
  fc.assert(
    fc.property(size, ({ count, each }) => {
      const left = count - excessOf({ count, sizeBytes: count * each }, limit);
      expect(left).toBeLessThanOrEqual(Math.min(limit.countMax, limit.sizeBytesMax / each));
      expect(left).toBeGreaterThanOrEqual(
        Math.min(count, Math.floor(limit.countMax / 2), Math.floor(limit.sizeBytesMax / each / 2)),
      );
    }),
    { numRuns: 1_000 },
  );
});
