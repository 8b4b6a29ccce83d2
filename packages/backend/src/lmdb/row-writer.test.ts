import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Backend } from '../backend.ts';
import { buckets } from '../buckets.ts';
import { HurriedClock } from '../testing/hurried-clock.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { metaBytes, parseMeta } from './pages/meta.ts';

/** lmdb uses the system's page size, so `scaled` converts sizes that are given for pages of 4 KiB. */
async function openStore(): Promise<{ backend: Backend; scaled: (bytes: number) => number }> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-row-writer-'));
  const backend = await quietFactory(directory).open('db');
  onTestFinished(async () => {
    await backend.close();
    await rm(directory, { recursive: true });
  });
  const file = await readFile(join(directory, 'db'));
  const { pageSize } = parseMeta(file.subarray(0, metaBytes), 0)!;
  return { backend, scaled: (bytes) => (bytes * pageSize) / 4096 };
}

const keyAt = (row: number): string => String(row).padStart(17, '0');
const count = 600;

test.each([
  { sizes: [700], rowsPerPage: 5, rowsPerCommit: 600 },
  { sizes: [1_000], rowsPerPage: 3, rowsPerCommit: 600 },
  { sizes: [1_500], rowsPerPage: 2, rowsPerCommit: 25 },
  { sizes: [2_000], rowsPerPage: 2, rowsPerCommit: 600 },
  { sizes: [1_800, 200], rowsPerPage: 3, rowsPerCommit: 600 },
])('fills pages with rows of $sizes bytes, in commits and in a defragmentation', async (load) => {
  const { backend, scaled } = await openStore();
  for (let row = 0; row < count; row++) {
    backend.put(buckets.key, keyAt(row), Buffer.alloc(scaled(load.sizes[row % load.sizes.length]!)));
    backend.put(buckets.meta, 'index', Buffer.from(keyAt(row)));
    if ((row + 1) % load.rowsPerCommit === 0) await backend.commit().done;
  }
  // The rest are meta pages, branches and the free list.
  const bytesMax = (count / load.rowsPerPage + 10) * scaled(4096);
  expect(backend.sizeInUseBytes()).toBeLessThanOrEqual(bytesMax);
  await backend.defragment(new HurriedClock());
  expect(backend.sizeInUseBytes()).toBeLessThanOrEqual(bytesMax);
});

test('fills pages with a batch of puts that share a buffer', async () => {
  const { backend, scaled } = await openStore();
  const rowBytes = scaled(1_500);
  const all = Buffer.from(Array.from({ length: count * rowBytes }, (_, at) => at % 251));
  const valueAt = (row: number): Buffer => all.subarray(row * rowBytes, (row + 1) * rowBytes);
  backend.putAll(buckets.key, { count, keyAt, valueAt, bytes: all.length });
  await backend.commit().done;
  const stored = Buffer.concat(backend.range(buckets.key, { from: '' }).map(({ value }) => value));
  expect(stored.equals(all)).toBe(true);
  expect(backend.sizeInUseBytes()).toBeLessThanOrEqual((count / 2 + 10) * scaled(4096));
});

test('stores rows that lmdb cannot append, because their key is not the largest', async () => {
  const { backend, scaled } = await openStore();
  const commit = (fill: string, ...keys: string[]): Promise<void> => {
    for (const key of keys) backend.put(buckets.key, key, Buffer.alloc(scaled(1_500), fill));
    return backend.commit().done;
  };
  await commit('1', 'd', 'b');
  await commit('2', 'a', 'd');
  await commit('3', 'f', 'c', 'e');
  const rows = backend
    .range(buckets.key, { from: '' })
    .map(({ key, value }) => key + value.toString('latin1', scaled(1_500) - 1));
  expect(rows).toEqual(['a2', 'b1', 'c3', 'd2', 'e3', 'f3']);
});
