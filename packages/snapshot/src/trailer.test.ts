import { createHash } from 'node:crypto';
import { MemoryDisk } from '@quorate/base';
import { expect, test } from 'vitest';
import { PagePacker } from './bbolt/page-packer.ts';
import { SnapshotWriter } from './snapshot-writer.ts';
import { fileTrailerMismatch, hasTrailer } from './trailer.ts';

/** Builds a snapshot that is larger than one read of the verifier. */
function snapshot(): Buffer {
  const value = Buffer.alloc(1_500_000, 'v');
  const packer = new PagePacker();
  packer.beginBucket('key');
  packer.add('k', value.length);
  const writer = new SnapshotWriter(packer.finish());
  writer.beginBucket('key');
  writer.add('k', value);
  writer.finish();
  return Buffer.concat([...writer.take(), writer.trailer()]);
}

async function mismatchOf(bytes: Buffer): Promise<string | undefined> {
  const file = await new MemoryDisk().create('snapshot.db');
  await file.write(0, bytes);
  return fileTrailerMismatch(file);
}

test('writes the SHA-256 of the content as a trailer that verifies', async () => {
  const bytes = snapshot();
  expect(hasTrailer(bytes.length)).toBe(true);
  expect(bytes.subarray(-32)).toEqual(createHash('sha256').update(bytes.subarray(0, -32)).digest());
  expect(await mismatchOf(bytes)).toBeUndefined();
});

test.each([0, -33, -1])('detects a flipped bit at offset %i', async (offset) => {
  const bytes = snapshot();
  bytes.subarray(offset)[0]! ^= 1;
  expect(await mismatchOf(bytes)).toMatch(/^expected sha256 [0-9a-f]{64}, got [0-9a-f]{64}$/);
});

test.each([0, 31, 4_096])('detects truncation to %i bytes', async (sizeBytes) => {
  expect(hasTrailer(sizeBytes)).toBe(false);
  expect(await mismatchOf(snapshot().subarray(0, sizeBytes))).toMatch(/^expected sha256 /);
});
