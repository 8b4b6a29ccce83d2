/** Runs the corruption test of test/e2e/storage/store-corruption.test.ts on thousands of stores. */

import { scaled } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { freshSeed } from '../support/fresh-seed.ts';
import { type CorruptionTotals, openCorrupted } from '../support/storage/store-corruption.ts';

const copies = scaled(5_000);
const seed = freshSeed();

const sumsOf = ({ same, before, found, later, killed }: CorruptionTotals): number =>
  same + before + found + later + killed;

test(`${copies} corrupt stores either return the written data or are rejected (seed ${seed})`, async () => {
  const sums = await openCorrupted('read', { from: seed, to: seed + copies, lanes: 2 });
  console.log(JSON.stringify(sums));
  expect(sums.wrong).toEqual([]);
  expect(sums).toMatchObject({ later: 0, killed: 0 });
  expect(sumsOf(sums)).toBe(copies);
});

const liveCopies = Math.ceil(copies / 5);

test(`${liveCopies} stores corrupted while open either stop their process or return the written data (seed ${seed})`, async () => {
  const sums = await openCorrupted('live', { from: seed, to: seed + liveCopies, lanes: 2 });
  console.log(JSON.stringify(sums));
  expect(sums.wrong).toEqual([]);
  expect(sumsOf(sums)).toBe(liveCopies);
});
