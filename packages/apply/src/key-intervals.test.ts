import fc from 'fast-check';
import { expect, test } from 'vitest';
import { KeyIntervals } from './key-intervals.ts';

const key = fc.string({ unit: fc.constantFrom('a', 'b', '\0', '\xff'), maxLength: 3 });
const intervals = fc.array(fc.tuple(key, key), { maxLength: 8 });

test('covers a key if and only if an added range contains it', () => {
  fc.assert(
    fc.property(intervals, fc.array(key, { minLength: 1 }), (added, asked) => {
      const set = new KeyIntervals();
      for (const [from, to] of added) set.add(from, to);
      for (const one of asked) {
        expect(set.covers(one)).toBe(added.some(([from, to]) => one >= from && one < to));
      }
    }),
    { numRuns: 1000 },
  );
});

test('addAll() produces the union of two sets', () => {
  fc.assert(
    fc.property(intervals, intervals, key, (left, right, asked) => {
      const joined = new KeyIntervals();
      const other = new KeyIntervals();
      for (const [from, to] of left) joined.add(from, to);
      for (const [from, to] of right) other.add(from, to);
      joined.addAll(other);
      expect(joined.covers(asked)).toBe([...left, ...right].some(([from, to]) => asked >= from && asked < to));
    }),
  );
});

test('overlaps a range if and only if an added range shares a key with it', () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(key, key), { maxLength: 40, size: 'max' }), key, key, (added, lo, hi) => {
      fc.pre(lo < hi);
      const set = new KeyIntervals();
      for (const [from, to] of added) set.add(from, to);
      expect(set.overlaps(lo, hi)).toBe(added.some(([from, to]) => from < to && from < hi && lo < to));
    }),
  );
});
