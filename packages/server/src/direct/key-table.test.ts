import fc from 'fast-check';
import { expect, test } from 'vitest';
import { KeyTable, tableBytesOf } from './key-table.ts';

const lease = { sentMs: 0, sentWallMs: 0 };

/** Returns the member's table, and a lookup in another view of its memory. */
function newTable(bucketCount = 1) {
  const shape = { bucketCount, rowBufferBytes: 6_400 };
  const buffer = new ArrayBuffer(tableBytesOf(shape));
  const [table, view] = [new KeyTable(buffer, shape, 7), new KeyTable(buffer)];
  const entry = { main: 0, sub: 0, place: 0 };
  const find = (hash: number, state = view.begin()): number | string => {
    const found = view.find(hash, state, entry);
    return found === 'found' ? entry.main : found;
  };
  return { table, view, entry, find };
}

test('never calls a key missing that exists, or gives it an old revision, despite collisions and full buckets', () => {
  const step = fc.record({ key: fc.nat(59), kind: fc.constantFrom('put', 'put', 'put', 'delete', 'buffer') });
  const hashOf = (key: number): number => 1 + (key % 50);
  fc.assert(
    fc.property(fc.array(step, { minLength: 100, maxLength: 300 }), (steps) => {
      const { table, find } = newTable();
      const revisions = new Map<number, number>();
      for (const [i, { key, kind }] of steps.entries()) {
        const current = revisions.get(key);
        if (kind === 'put') table.put(hashOf(key), i + 1, 0, revisions.set(key, i + 1) && current === undefined);
        else if (kind === 'delete' && revisions.delete(key)) table.delete(hashOf(key));
        else if (current !== undefined) table.buffer(hashOf(key), current, 0, Buffer.alloc(9));
        table.endUpdate(i + 1);
      }
      for (let hash = 1; hash <= 50; hash++) {
        const live = [hash - 1, hash + 49].flatMap((key) => revisions.get(key) ?? []);
        expect([...(live.length === 0 ? ['missing'] : live), 'unknown']).toContain(find(hash));
      }
    }),
    { numRuns: 30 },
  );
});

test('knows that a key is missing again once its bucket has a slot for every key', () => {
  const { table, find } = newTable();
  for (let hash = 1; hash <= 33; hash++) table.put(hash, hash, 0, true);
  table.endUpdate(33);
  expect([32, 33, 34].map((hash) => find(hash))).toEqual([32, 'unknown', 'unknown']);
  table.delete(1);
  table.buffer(33, 33, 0, Buffer.alloc(9));
  table.endUpdate(34);
  expect([1, 33, 34].map((hash) => find(hash))).toEqual(['missing', 33, 'missing']);
});

test('hides an update that is incomplete, or that ends after the read has begun', () => {
  const { table, view, find } = newTable(2);
  table.put(1, 2, 0, true);
  table.put(2, 2, 1, true);
  table.endUpdate(2);
  const before = view.begin();
  table.put(1, 2 ** 40, 0, false);
  expect([find(1), find(2)]).toEqual(['unknown', 2]);
  table.endUpdate(2 ** 40);
  expect([find(1, before), find(2, before), find(1)]).toEqual(['unknown', 2, 2 ** 40]);
});

test('hides a marked key until its entry is applied, even if an earlier entry marks it later', () => {
  const { table, find } = newTable();
  table.mark(1, 5);
  table.mark(1, 4);
  table.publish(lease, 4, 0);
  expect([find(1), find(2)]).toEqual(['unknown', 'missing']);
  table.mark(undefined, 6);
  table.publish(lease, 5, 0);
  expect([find(1), find(2)]).toEqual(['unknown', 'unknown']);
  table.publish(lease, 6, 0);
  expect([find(1), find(2)]).toEqual(['missing', 'missing']);
});

test('buffers rows of up to 1/64 of its row buffer, and overwrites the oldest', () => {
  const { table, view, entry, find } = newTable();
  expect([table.buffers(96), table.buffers(97)]).toEqual([true, false]);
  for (let i = 1; i <= 200; i++) {
    const row = Buffer.alloc(1 + (i % 96), i);
    table.buffer(1, i, 0, row);
    table.endUpdate(i);
    expect([find(1), view.bufferedRow(entry.place)]).toEqual([i, row]);
  }
});

test('does not return a value that imitates the row which it has overwritten', () => {
  const { table, view, entry, find } = newTable();
  const row = Buffer.from('checksum and record');
  for (const [hash, bytes] of [
    [2, Buffer.alloc(20)],
    [1, row],
  ] as const)
    table.buffer(hash, 2, 0, bytes);
  const imitation = Buffer.concat([Buffer.alloc(20), Buffer.of(row.length, 0, 0, 0), row, Buffer.alloc(53)]);
  for (let i = 0; i < 64; i++) table.buffer(2, 3, 0, imitation);
  table.endUpdate(3);
  find(1);
  const read = view.bufferedRow(entry.place)!;
  expect([read.subarray(4).equals(row.subarray(4)), read.equals(row)]).toEqual([true, false]);
});

test('hashes a key alike in every view, and differently with another seed', () => {
  const { table, view } = newTable();
  const shape = { bucketCount: 1, rowBufferBytes: 0 };
  const other = new KeyTable(new ArrayBuffer(tableBytesOf(shape)), shape, 8);
  expect([view, other].map((one) => one.hashOf('key') === table.hashOf('key'))).toEqual([true, false]);
});
