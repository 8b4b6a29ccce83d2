import { expect, test } from 'vitest';
import { indexPrefix, recordPrefix, type StoredIndex, schemaKey, stateOf, violationsOf } from './collection-state.ts';

const users = { a: { team: 'red 2', score: -1, handle: 'h' }, b: { team: 'red', score: 2, handle: 'h' } };
const byScore = { fields: ['team', 'score'], isUnique: false } as const;
const byHandle = { fields: ['handle'], isUnique: true } as const;
const [a, b] = ['sred!202 n400fffffffffffff a', 'sred nc000000000000000 b'];

function check(index: Omit<StoredIndex, 'id'>, entries: Record<string, string>, entryLease = 0n): string[] {
  const keys = new Map([[schemaKey, { value: JSON.stringify({ indexes: [{ ...index, id: 'i' }] }), lease: 0n }]]);
  for (const [id, user] of Object.entries(users))
    keys.set(recordPrefix + id, { value: JSON.stringify(user), lease: 0n });
  for (const [key, value] of Object.entries(entries))
    keys.set(`${indexPrefix}i/entries/${key}`, { value, lease: entryLease });
  return [...violationsOf(keys, stateOf(keys))];
}

test('requires every entry only of an index that is ready', () => {
  expect(check({ ...byScore, state: 'ready' }, { [a]: 'a', [b]: 'b' })).toEqual([]);
  expect(check({ ...byScore, state: 'building' }, { [a]: 'a' })).toEqual([]);
  expect(check({ ...byScore, state: 'ready' }, { [a]: 'a' })).toEqual([
    'the ready index on team,score is missing the entries of b',
  ]);
});

test.for([
  ['other values', 'sred n400fffffffffffff b', 'b'],
  ['no record', 'sred nc000000000000000 c', 'c'],
  ['another id in its key', 'sred nc000000000000000 a', 'b'],
] as const)('reports an entry with %s, unless its index was dropped', ([, key, id]) => {
  expect(check({ ...byScore, state: 'building' }, { [key]: id })).toEqual([
    `the building index on team,score has the stale entry ${key} for ${id}`,
  ]);
  expect(check({ ...byScore, state: 'dropped' }, { [key]: id })).toEqual([]);
});

test('reports an entry with another lease than its record', () => {
  expect(check({ ...byScore, state: 'building' }, { [a]: 'a' }, 7n)).toEqual([
    'the building index on team,score has an entry that does not expire with a',
  ]);
});

test('reports two owners of a unique value once its index is ready', () => {
  expect(check({ ...byHandle, state: 'building' }, { 'sh ': 'a' })).toEqual([]);
  expect(check({ ...byHandle, state: 'ready' }, { 'sh ': 'a' })).toContain(
    'a value of the ready index on handle has two owners, a and b',
  );
});
