import { type Key, MemoryDisk } from '@quorate/base';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BoltFile } from './bolt-file.ts';
import { ascending, boltFileOf, type Content } from './testing/bolt-content.ts';
import { levelsByRules } from './testing/bolt-rules.ts';

/** Serializes everything to one string, to compare thousands of rows quickly. */
const textOf = (content: Content): string =>
  ascending(content)
    .map(([name, rows]) => `${name}:${ascending(rows).map(([key, value]) => `${key}=${value.toString('latin1')}`)}`)
    .join(';');

async function read(bytes: Buffer): Promise<Content> {
  const disk = new MemoryDisk();
  const file = await disk.create('db');
  await file.write(0, bytes);
  const bolt = await BoltFile.open(file);
  const content: Record<Key, Record<Key, Buffer>> = {};
  for (const bucket of await bolt.buckets()) {
    const rows: Record<Key, Buffer> = {};
    for await (const page of bolt.rows(bucket)) for (const { key, value } of page) rows[key] = Buffer.from(value);
    content[bucket.name] = rows;
  }
  return content;
}

/** Builds a bucket whose rows have these lengths. */
const bucketOf = (lengths: readonly (readonly [keyBytes: number, valueBytes: number])[]): Record<Key, Buffer> =>
  Object.fromEntries(
    lengths.map(([keyBytes, valueBytes], i) => [
      `${String.fromCharCode((i * 167) & 0xff)}k${i}`.padEnd(keyBytes, 'x'),
      Buffer.alloc(valueBytes, i + 1),
    ]),
  );
const keyBytes = fc.nat(600);
const valueBytes = fc.oneof({ weight: 20, arbitrary: fc.nat(600) }, { weight: 1, arbitrary: fc.nat(20_000) });
const bucket = fc.array(fc.tuple(keyBytes, valueBytes), { maxLength: 60, size: 'max' }).map(bucketOf);

/** Equal-length rows often fill leaves and branches to the last byte. */
const equalRows = fc.record({
  count: fc.oneof(fc.nat(3), fc.nat(700)),
  // A quarter, a third and half of a page, and more than a page.
  keyBytes: fc.constantFrom(4, 17, 18, 239, 1_004, 1_005, 1_024, 1_344, 2_024, 2_025, 9_000),
  valueBytes: fc.constantFrom(0, 1, 987, 1_500, 4_047, 4_048, 30_000),
});
const rowsOf = ({ count, keyBytes, valueBytes }: { count: number; keyBytes: number; valueBytes: number }) =>
  Object.fromEntries(
    Array.from({ length: count }, (_, i) => [
      String(i).padStart(4, '0').padEnd(keyBytes, 'x'),
      Buffer.alloc(valueBytes),
    ]),
  );

/** Enough rows for two branch levels. */
const many = Object.fromEntries(
  Array.from({ length: 600 }, (_, i) => [`${String(i).padStart(3, '0')}${'x'.repeat(900)}`, Buffer.alloc(300, i)]),
);

describe('bbolt file', () => {
  test('round-trips its buckets and rows', async () => {
    await fc.assert(
      fc.asyncProperty(bucket, bucket, async (a, b) => {
        const content = { a, b, c: {} };
        expect(textOf(await read(boltFileOf(content))) === textOf(content)).toBe(true);
      }),
      { numRuns: 50 },
    );
  });

  test('round-trips a multi-level tree and an empty bucket', async () => {
    const content = { empty: {}, many };
    expect(textOf(await read(boltFileOf(content))) === textOf(content)).toBe(true);
  });

  test('satisfies every invariant that bbolt asserts, for any tree shape', () => {
    const levels = new Set<number>();
    const shape = fc.property(equalRows, bucket, (rows, b) => {
      levels.add(levelsByRules(boltFileOf({ a: rowsOf(rows), b })));
    });
    fc.assert(shape, { numRuns: 100 });
    expect(Math.max(...levels)).toBeGreaterThan(4);
  });

  test('has at least two children per branch, for any number of leaves', () => {
    for (let leaves = 1; leaves < 260; leaves++) {
      expect(levelsByRules(boltFileOf({ a: rowsOf({ count: leaves, keyBytes: 17, valueBytes: 4_000 }) }))).toBeLessThan(
        4,
      );
    }
  });

  test('is rejected if truncated or in another format', async () => {
    const bytes = boltFileOf({ a: many });
    await expect(read(bytes.subarray(0, -1))).rejects.toThrow('the file is truncated');
    await expect(read(bytes.subarray(0, 60))).rejects.toThrow('not a bbolt file');
    await expect(read(Buffer.alloc(0))).rejects.toThrow('not a bbolt file');
    await expect(read(Buffer.alloc(100_000, 'x'))).rejects.toThrow('not a bbolt file');
  });

  test('is read through its newer meta page, or through the older one if that is corrupt', async () => {
    const bytes = boltFileOf({ a: { x: Buffer.from('1') } });
    for (const page of [0, 1]) {
      const corrupted = Buffer.from(bytes);
      corrupted[page * 4096 + 50]! ^= 1;
      expect(await read(corrupted)).toEqual({ a: { x: Buffer.from('1') } });
    }
  });
});
