import { type DiskFile, MemoryDisk } from '@quorate/base';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { readExtents } from './page-reader.ts';

const bytes = Buffer.from(Array.from({ length: 1_300_000 }, (_, i) => (i * 31) >>> 3));

async function fileOf(content: Buffer): Promise<DiskFile> {
  const file = await new MemoryDisk().create('db');
  await file.write(0, content);
  return file;
}

test('returns the requested extents in request order, truncated at the end of the file', async () => {
  const file = await fileOf(bytes);
  const place = fc.record({ position: fc.nat(bytes.length + 10), length: fc.nat(300_000) });
  await fc.assert(
    fc.asyncProperty(fc.array(place, { maxLength: 20 }), async (extents) => {
      const found = await readExtents(file, extents);
      expect(found).toHaveLength(extents.length);
      for (const [i, { position, length }] of extents.entries()) {
        expect(found[i]!.equals(bytes.subarray(position, position + length))).toBe(true);
      }
    }),
    { numRuns: 50 },
  );
});

test('coalesces adjacent extents and reads nothing else', async () => {
  const file = await fileOf(bytes);
  const reads: [number, number][] = [];
  const counted = {
    size: () => file.size(),
    read: (position: number, length: number) => {
      reads.push([position, length]);
      return file.read(position, length);
    },
  };
  const page = (number: number): { position: number; length: number } => ({ position: number * 4_096, length: 4_096 });
  await readExtents(counted, [page(7), page(3), page(2), page(100), page(4)]);
  expect(reads).toEqual([
    [2 * 4_096, 3 * 4_096],
    [7 * 4_096, 4_096],
    [100 * 4_096, 4_096],
  ]);
});
