import { expect, test } from 'vitest';
import type { Batch } from '../api/changes.ts';
import { emptyRecord, isOtherStore, withBatch } from './watch-record.ts';

const source = { clusterId: '1', memberId: '2', incarnation: 'a' };

function batchOf(revision: number, values: readonly string[]): Batch {
  const events = values.map((value) => ({ kv: { key: 'aw==', value: btoa(value), mod_revision: String(revision) } }));
  return { source, events, revision, isCompacted: false };
}

test('keeps the latest events, and counts all of them', () => {
  const values = Array.from({ length: 10_000 }, (_, i) => String(i));
  const { events, total } = [batchOf(2, values), batchOf(3, ['last'])].reduce(withBatch, emptyRecord);
  expect([total, events.length, events[0]?.preview, events.at(-1)?.preview]).toEqual([10_001, 10_000, '1', 'last']);
});

test('keeps the size of a value but only its start', () => {
  const sizes = [0, 1, 2, 3, 5_000];
  const values = sizes.map((size) => 'x'.repeat(size));
  const { events } = withBatch(emptyRecord, batchOf(2, values));
  expect(events.map(({ sizeBytes }) => sizeBytes)).toEqual(sizes);
  expect(events.at(-1)?.preview).toHaveLength(123);
});

test('does not move back for a member that lags', () => {
  const record = withBatch(emptyRecord, batchOf(9, ['a']));
  expect(withBatch(record, batchOf(5, []))).toBe(record);
});

test('merges the oldest gaps instead of forgetting them', () => {
  const batches = Array.from({ length: 12 }, (_, i) => ({ ...batchOf(20 + 10 * i, []), isCompacted: true }));
  const { gaps } = batches.reduce(withBatch, withBatch(emptyRecord, batchOf(10, [])));
  expect([gaps.length, gaps[0], gaps.at(-1)]).toEqual([10, { first: 11, last: 40 }, { first: 121, last: 130 }]);
});

test.each([
  ['the same member', {}, false],
  ['another member of the cluster', { memberId: '4', incarnation: 'c' }, false],
  ['a member that no longer reports its incarnation', { incarnation: undefined }, false],
  ['a restored cluster', { clusterId: '9', memberId: '8' }, true],
  ['a wiped member', { incarnation: 'c' }, true],
])('tells whether %s is another store', (_, change, expected) => {
  const batches = [source, { ...source, memberId: '3', incarnation: 'b' }].map((source) => ({
    ...batchOf(5, []),
    source,
  }));
  expect(isOtherStore(batches.reduce(withBatch, emptyRecord), { ...source, ...change })).toBe(expected);
});
