import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { buckets } from '../../buckets.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';
import type { ReadableFile } from './page-reader.ts';
import { readRowInFile } from './stored-format.ts';

test.each([100, 3_000, 40_000])('reads a row of %d bytes unless it is corrupt', async (sizeBytes) => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-backend-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const value = Buffer.alloc(sizeBytes, 'value');
  const backend = await quietFactory(directory, {}).open('db');
  backend.put(buckets.meta, 'row', value);
  await backend.close();
  const bytes = await readFile(join(directory, 'db'));
  const file: ReadableFile = {
    size: async () => bytes.length,
    read: async (position, length) => bytes.subarray(position, position + length),
  };
  expect(await readRowInFile(file, buckets.meta, 'row')).toEqual(value);
  bytes[bytes.indexOf(value) + 50] = 0;
  expect(await readRowInFile(file, buckets.meta, 'row')).toBeUndefined();
});
