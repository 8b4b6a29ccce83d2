import { finishSteps } from '@quorate/base';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type IndexRange, TreeIndex } from './index/tree-index.ts';
import { RangeCounts } from './range-counts.ts';

const keyCount = 600;
const looksMax = 50;
const keyOf = (i: number): string => `k${String(i).padStart(5, '0')}`;

/** Builds an index whose keys were all written and then partly updated or deleted. */
function filled(): { readonly index: TreeIndex; readonly revision: number; change(key: number): void } {
  const index = new TreeIndex();
  let main = 1;
  for (let i = 0; i < keyCount; i++) index.put(keyOf(i), ++main, 0);
  const revision = main;
  const change = (i: number): void => {
    if (i % 3 === 0 && index.find(keyOf(i), main) >= 0) index.tombstone(keyOf(i), ++main, 0);
    else index.put(keyOf(i), ++main, 0);
  };
  return { index, revision, change };
}

/** Returns the number of keys scanned since the last call. */
function counter(index: TreeIndex): () => number {
  let looks = 0;
  const at = index.versions.at.bind(index.versions);
  index.versions.at = (id, revision) => {
    looks++;
    return at(id, revision);
  };
  return () => {
    const count = looks;
    looks = 0;
    return count;
  };
}

describe('range counts at old revisions', () => {
  test('are correct regardless of cached counts and concurrent changes', () => {
    const place = fc.nat(keyCount + 5);
    const asked = fc.record({
      from: place,
      to: fc.option(place, { nil: undefined }),
      age: fc.constantFrom(0, 1, 400),
      changed: fc.array(fc.nat(keyCount - 1), { maxLength: 40 }),
    });
    fc.assert(
      fc.property(
        fc.array(asked, { minLength: 1, maxLength: 40 }),
        fc.constantFrom(1, looksMax),
        (all, looksInStep) => {
          const { index, revision, change } = filled();
          const counts = new RangeCounts(index);
          for (const { from, to, age, changed } of all) {
            for (const key of changed) change(key);
            const range = { from: keyOf(from), to: to === undefined ? undefined : keyOf(to), at: revision - age };
            const living = Math.min(to ?? keyCount, keyCount - age) - from;
            expect(finishSteps(counts.count(range, looksInStep))).toBe(Math.max(living, 0));
          }
        },
      ),
      { numRuns: 100 },
    );
  });

  test.each([
    ['up', (page: number): Partial<IndexRange> => ({ from: keyOf(page * 10) })],
    ['down', (page: number): Partial<IndexRange> => ({ to: keyOf(keyCount - page * 10) })],
  ])('with %s pagination scan only the keys between two pages, for many clients', (_name, page) => {
    const { index, revision, change } = filled();
    const counts = new RangeCounts(index);
    for (let i = 0; i < keyCount; i++) change(i);
    const looks = counter(index);
    const clients = Array.from({ length: 50 }, (_, i) => revision - i);
    const count = (at: number, number: number): number => {
      const range = { from: keyOf(0), to: keyOf(keyCount), at, ...page(number) };
      expect(finishSteps(counts.count(range, looksMax))).toBeGreaterThan(0);
      return looks();
    };
    for (const at of clients) expect(count(at, 0)).toBe(keyCount);
    for (let number = 1; number < 30; number++) {
      change(number);
      looks();
      for (const at of clients) expect(count(at, number)).toBeLessThanOrEqual(looksMax + 64 + 10);
    }
  });

  test('are not cached when cheap, so they do not evict expensive ones', () => {
    const { index, revision, change } = filled();
    const counts = new RangeCounts(index);
    for (let i = 0; i < keyCount; i++) change(i);
    const looks = counter(index);
    const long = { from: keyOf(0), to: undefined, at: revision };
    expect(finishSteps(counts.count(long, looksMax))).toBe(keyCount);
    for (let i = 0; i < 1_000; i++)
      finishSteps(counts.count({ ...long, from: keyOf(i % 20), to: keyOf(25) }, looksMax));
    looks();
    expect(finishSteps(counts.count(long, looksMax))).toBe(keyCount);
    expect(looks()).toBeLessThanOrEqual(looksMax + 64);
  });
});
