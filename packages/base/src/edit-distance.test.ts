import { expect, test } from 'vitest';
import { closestName, editDistance } from './edit-distance.ts';

test.each([
  ['limit', 'limit', 0],
  ['limt', 'limit', 1],
  ['limmit', 'limit', 1],
  ['lemit', 'limit', 1],
  ['ilmit', 'limit', 1],
  ['ilmti', 'limit', 2],
  ['', 'limit', 5],
])('the edit distance between %j and %j is %i', (from, to, distance) => {
  expect([editDistance(from, to), editDistance(to, from)]).toEqual([distance, distance]);
});

test('closestName suggests the nearest name, unless more than a third of the letters differ', () => {
  const known = ['prefetch', 'prefixes', 'prefix'];
  expect(['prefxi', 'profit'].map((name) => closestName(name, known))).toEqual(['prefix', 'prefix']);
  expect(closestName('suffix', known)).toBeUndefined();
});
