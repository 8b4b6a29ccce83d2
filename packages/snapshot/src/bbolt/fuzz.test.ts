/** Fuzzes the reader with corrupt bbolt files, in which only the meta pages have a checksum. */
import { MemoryDisk } from '@quorate/base';
import { applyEdits, edits, fuzz, fuzzing } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { BoltError, BoltFile } from './bolt-file.ts';
import { elementBytes, headerBytes, PageFlag, pageBytes, readMeta, writeHeader, writeMeta } from './format.ts';
import { boltFileOf } from './testing/bolt-content.ts';

/** A file with two branch levels, a row that overflows its page, and a small bucket. */
const valid = boltFileOf({
  deep: Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`${10 + i}`.padEnd(1_000, 'x'), Buffer.alloc(300)])),
  large: { key: Buffer.alloc(9_000) },
  small: { a: Buffer.from('1'), b: Buffer.from('2') },
});
const meta = readMeta(valid)!;

/** Reads all rows, and checks that the keys of each bucket ascend. */
async function scan(bytes: Buffer): Promise<void> {
  const file = await new MemoryDisk().create('db');
  await file.write(0, bytes);
  const bolt = await BoltFile.open(file);
  for (const bucket of await bolt.buckets()) {
    const keys: string[] = [];
    for await (const rows of bolt.rows(bucket)) keys.push(...rows.map(({ key }) => key));
    expect(keys).toEqual([...new Set(keys)].sort());
  }
}

function ignoreBoltError(error: unknown): void {
  if (!(error instanceof BoltError)) throw error;
}

test('either rejects a corrupt file with BoltError or returns its rows in order', fuzzing, async () => {
  // Most of a file is keys and values, so most inputs corrupt the header and elements of a page.
  const pageStart = fc.nat(meta.pageCount - 1).map((page) => page * pageBytes);
  const inputs = fc.oneof(
    { arbitrary: fc.tuple(pageStart, fc.constantFrom(32, 96, 256), edits({ inPlace: true })), weight: 4 },
    { arbitrary: fc.tuple(fc.constant(0), fc.constant(valid.length), edits()), weight: 1 },
  );
  await fuzz(inputs, 600, ([at, length, changes]) => {
    const edited = applyEdits(valid.subarray(at, at + length), changes);
    return scan(Buffer.concat([valid.subarray(0, at), edited, valid.subarray(at + length)])).catch(ignoreBoltError);
  });
});

test('either rejects forged meta pages with BoltError or returns the rows in order', fuzzing, async () => {
  const page = fc.oneof(fc.nat(meta.pageCount + 1), fc.maxSafeNat());
  const fields = fc.record(
    { pageBytes: fc.nat(30).map((bits) => 2 ** bits), rootPage: page, pageCount: page },
    { requiredKeys: [] },
  );
  await fuzz(fields, 200, (changed) => {
    const bytes = Buffer.from(valid);
    for (const id of [0, 1]) writeMeta(bytes.subarray(id * pageBytes), id, { ...meta, ...changed });
    return scan(bytes).catch(ignoreBoltError);
  });
});

// Each key is copied, so overlapping keys would take memory that is quadratic in the page size.
test.each(['leaf', 'branch'] as const)('rejects a %s whose elements overlap', async (kind) => {
  const count = 100;
  const bytes = Buffer.from(valid);
  const page = bytes.subarray(meta.rootPage * pageBytes, (meta.rootPage + 1) * pageBytes).fill(0);
  writeHeader(page, { id: meta.rootPage, flags: PageFlag[kind], count, overflow: 0 });
  for (let i = 0; i < count; i++) {
    const at = headerBytes + i * elementBytes + (kind === 'leaf' ? 4 : 0);
    page.writeUInt32LE((count - i) * elementBytes, at);
    page.writeUInt32LE(1_000 + i, at + 4);
  }
  await expect(scan(bytes)).rejects.toThrow('its rows overlap');
});
