import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { shrink } from './shrink.ts';

const items = Array.from({ length: 30 }, (_, i) => i);

test('keeps exactly the items that a failure needs', async () => {
  await fc.assert(
    fc.asyncProperty(fc.subarray(items, { maxLength: 6 }), async (needed) => {
      expect(await shrink(items, async (kept) => needed.every((item) => kept.includes(item)))).toEqual(needed);
    }),
  );
});

test('stops at the limit of runs, with a list that still fails', async () => {
  let runs = 0;
  const fails = async (kept: readonly number[]): Promise<boolean> => ++runs > 0 && kept.includes(3);
  expect(await shrink(items, fails, 2)).toEqual(items.slice(0, 15));
  expect(runs).toBe(2);
});
