import fc from 'fast-check';
import { expect, test } from 'vitest';
import { PrefixSizes, type Ranking } from './prefix-sizes.ts';

type Sized = readonly [key: string, bytes: number];

function rank(keys: readonly Sized[]): Ranking {
  const sizes = new PrefixSizes();
  for (const [key, bytes] of keys) sizes.add(key, bytes);
  return sizes.ranking();
}

const rowsOf = ({ entries }: Ranking) => entries.map(({ path, count, bytes }) => [path, count, bytes]);
const many = (prefix: string, length: number, bytes: number): Sized[] =>
  Array.from({ length }, (_, i) => [`${prefix}${1_000_000 + i}`, bytes]);

test('ranks a folder by all of its values, not by its first', () => {
  const keys: Sized[] = [['uploads/README', 10], ...many('uploads/f', 132, 50_000), ...many('users/', 200, 300)];
  expect(rowsOf(rank(keys))).toEqual([
    ['uploads/', 133, 6_600_010],
    ['users/', 200, 60_000],
  ]);
});

test('splits off large subfolders and a dominant key, with either separator', () => {
  const keys: Sized[] = [['/app/a', 5], ['/app/batch', 9_000], ...many('/app/orders/', 40, 50), ...many('sess:', 9, 9)];
  expect(rowsOf(rank(keys))).toEqual([
    ['/app/batch', 1, 9_000],
    ['/app/orders/', 40, 2_000],
    ['sess:', 9, 81],
    ['/app/', 1, 5],
  ]);
});

test('the entries add up to the total, and each whole entry has the size of its keys', () => {
  const key = fc.string({ unit: fc.constantFrom('a', 'b', '/', ':', '\xff'), minLength: 1, maxLength: 12 });
  const sum = (amounts: readonly number[]): number => amounts.reduce((a, b) => a + b, 0);
  fc.assert(
    fc.property(fc.array(fc.tuple(key, fc.integer({ min: 1, max: 1_000_000 })), { maxLength: 60 }), (keys) => {
      const { entries } = rank(keys);
      expect(sum(entries.map(({ bytes }) => bytes))).toBe(sum(keys.map(([, bytes]) => bytes)));
      for (const { path, isFolder, count, bytes } of entries.filter(({ isRest }) => !isRest)) {
        const own = keys.filter(([key]) => (isFolder ? key.startsWith(path) : key === path));
        expect([count, bytes]).toEqual([own.length, sum(own.map(([, bytes]) => bytes))]);
      }
    }),
  );
});

test('stays exact for more sorted keys than it can hold, and says so if they are not sorted', () => {
  // The pruning comes while `b/` is still small.
  const keys = [...many('a/', 99_990, 100), ...many('b/', 1_000, 1), ['b/z', 20_000_000] as const];
  const ranking = rank(keys);
  expect(rowsOf(ranking)).toEqual([
    ['b/z', 1, 20_000_000],
    ['a/', 99_990, 9_999_000],
    ['b/', 1_000, 1_000],
  ]);
  expect([ranking.isExact, rank(keys.toReversed()).isExact]).toEqual([true, false]);
});
