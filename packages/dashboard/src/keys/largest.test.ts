import { expect, test } from 'vitest';
import type { KeyValue } from '../api/messages.ts';
import { fromBase64, toBase64 } from '../text/bytes.ts';
import type { RangeReader } from './children.ts';
import { largest } from './largest.ts';

/** Keys that were written at consecutive revisions, starting at 10. */
type Written = Readonly<Record<string, readonly [writes: number, bytes: number]>>;

/** Fakes the range requests of a member that stores these keys, and counts them. */
function storeOf(written: Written): { readRange: RangeReader; requests: () => number } {
  const sorted = Object.entries(written).toSorted(([a], [b]) => (a < b ? -1 : 1));
  let requests = 0;
  const readRange: RangeReader = async ({ key, range_end, limit, keys_only }) => {
    requests++;
    const from = fromBase64(String(key));
    const to = range_end === undefined ? `${from}\0` : fromBase64(String(range_end));
    const found = sorted.filter(([path]) => path >= from && (to === '\0' || path < to));
    const kvs = found.slice(0, Number(limit ?? found.length)).map(([path, [writes, bytes]]): KeyValue => {
      const revisions = { create_revision: '10', mod_revision: String(9 + writes), version: String(writes) };
      return { key: toBase64(path), ...revisions, ...(keys_only !== true && { value: toBase64('x'.repeat(bytes)) }) };
    });
    return { header: {}, kvs, more: found.length > kvs.length, count: String(found.length) };
  };
  return { readRange, requests: () => requests };
}

const orders: Written = Object.fromEntries(
  Array.from({ length: 3_000 }, (_, i) => [`/app/orders/${1_000 + i}`, [2, 50]]),
);

test('ranks one large, frequently rewritten key above thousands of small keys', async () => {
  const { readRange, requests } = storeOf({
    ...orders,
    '/app/batch/last': [33, 240_000],
    '/app/a': [1, 5],
    '/config/x': [3, 9],
  });
  const { entries, isComplete } = await largest(readRange, 0);
  expect(entries.map(({ path, keys, versions, valueBytes }) => [path, keys, versions, valueBytes])).toEqual([
    ['/app/batch/last', 1, 33, 240_000],
    ['/app/orders/', 3_000, 2, 50],
    ['/config/x', 1, 3, 9],
    ['/app/a', 1, 1, 5],
  ]);
  expect(entries[0]!.bytes).toBe(33 * (240_000 + '/app/batch/last'.length));
  expect(isComplete).toBe(true);
  expect(requests()).toBeLessThan(30);
});

test('lists a hot key separately from the rest of its folder', async () => {
  const { readRange } = storeOf({ 'jobs/counter': [500, 10], 'jobs/a': [1, 10], 'jobs/b': [3, 10], x: [1, 1] });
  const { entries } = await largest(readRange, 0);
  expect(entries.map(({ path, keys, versions }) => [path, keys, versions])).toEqual([
    ['jobs/counter', 1, 500],
    ['jobs/', 2, 2],
    ['x', 1, 1],
  ]);
});

test('does not count compacted versions', async () => {
  const { readRange } = storeOf({ counter: [101, 10] });
  // The key was written at revisions 10 to 110.
  const versions = async (compacted: number): Promise<number> =>
    (await largest(readRange, compacted)).entries[0]!.versions;
  expect([await versions(9), await versions(60), await versions(200)]).toEqual([101, 51, 1]);
});
