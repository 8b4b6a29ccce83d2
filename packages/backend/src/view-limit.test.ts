import { statSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { scaled, testSeed } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import type { Backend, BackendView } from './backend.ts';
import { buckets } from './buckets.ts';
import { quietFactory } from './testing/quiet-factory.ts';
import { endangersDisk, ViewCanceledError } from './view-limit.ts';

const mebibyte = 1024 ** 2;

test.each([
  { written: 900, grown: 900, unused: 900, free: 1_000, endangers: false },
  { written: 10, grown: 1_000, unused: 1_000, free: 900, endangers: true },
  { written: 10, grown: 1, unused: 1_000, free: 900, endangers: false },
  { written: 10, grown: 1, unused: 1_000, free: 25, endangers: false },
  { written: 10, grown: 1, inherited: 999, unused: 1_000, free: 200, endangers: true },
  { written: 10, grown: 1, inherited: 999, allocated: 20, unused: 1_000, free: 200, endangers: false },
  { written: 10, grown: 0, inherited: 999, unused: 1_000, free: 200, endangers: false },
  { written: 50_000, grown: 50_000, unused: 50_000, free: 4_000, endangers: false },
  { written: 10, grown: 0, unused: 2_000, free: 100, endangers: false },
  { written: 1_100, grown: 0, unused: 2_000, free: 100, endangers: true },
  { written: 1_000, grown: 1_000, unused: 1, free: 100, endangers: false },
])('judges a view by the MiB that it holds and leaves: %o', (row) => {
  const { written, grown, inherited = 0, allocated = inherited, unused, free, endangers } = row;
  const cost = {
    writtenBytes: written * mebibyte,
    grownBytes: grown * mebibyte,
    inheritedBytes: inherited * mebibyte,
    allocatedBytesMax: allocated * mebibyte,
  };
  expect(endangersDisk(cost, unused * mebibyte, free * mebibyte)).toBe(endangers);
});

test('cancels slow views before they fill the disk, also when they are retried, and serves a short one', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-views-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const freeBytes = async (): Promise<number> => 8 * mebibyte - statSync(join(directory, 'db')).size;
  const backend = await quietFactory(directory, { freeBytes }).open('db');
  for (let attempt = 0; attempt < 8; attempt++) {
    const view = await viewUnderWrites(backend, 24);
    expect(() => view.range(buckets.key, { from: '' })).toThrow(ViewCanceledError);
    view.close();
  }
  expect(backend.sizeBytes()).toBeLessThan(6 * mebibyte);
  expect((await viewUnderWrites(backend, 8)).range(buckets.key, { from: '' })).toHaveLength(1);
  await backend.close();
});

test('keeps a view while removals free more space than the disk has left', async () => {
  const backend = await backendOnDisk(() => mebibyte / 2);
  const keys = Array.from({ length: 5_000 }, (_, i) => String(i).padStart(200, '0'));
  for (const key of keys) backend.put(buckets.key, key, Buffer.alloc(100));
  const view = await backend.openView();
  for (const key of keys) backend.remove(buckets.key, key);
  await backend.commit().done;
  await commitTinyWrites(backend, 2);
  expect(view.range(buckets.key, { from: '' })).toHaveLength(keys.length);
});

test('keeps retries from filling the disk when commits copy far more than they write', async () => {
  const backend = await backendOnDisk((sizeBytes) => mebibyte - sizeBytes);
  for (let attempt = 0; attempt < 3; attempt++) {
    const view = await backend.openView();
    await commitTinyWrites(backend, 100);
    expect(() => view.range(buckets.key, { from: '' })).toThrow(ViewCanceledError);
  }
  expect(backend.sizeBytes()).toBeLessThan(0.75 * mebibyte);
});

test('keeps a view after a canceled one when a value fits in no run of free pages', async () => {
  const backend = await backendOnDisk((sizeBytes) => 8 * mebibyte - sizeBytes);
  const canceled = await backend.openView();
  for (let i = 0; i < 20; i++) {
    backend.put(buckets.key, 'hot', Buffer.alloc(mebibyte / 4));
    backend.put(buckets.key, `kept${i}`, Buffer.alloc(20_000));
    await backend.commit().done;
  }
  expect(() => canceled.range(buckets.key, { from: '' })).toThrow(ViewCanceledError);
  const view = await backend.openView();
  const sizeBytes = backend.sizeBytes();
  backend.put(buckets.key, 'large', Buffer.alloc(mebibyte));
  await commitTinyWrites(backend, 2);
  expect(backend.sizeBytes()).toBeGreaterThan(sizeBytes);
  expect(view.range(buckets.key, { from: '' })).toHaveLength(21);
});

test('keeps a view whose own writes fit on the disk, whatever happened to earlier views', () => {
  const valueSizes = fc.array(fc.integer({ min: 50_000, max: 150_000 }), { minLength: 10, maxLength: 15 });
  const property = fc.asyncProperty(fc.array(valueSizes, { minLength: 1, maxLength: 2 }), async (earlierViews) => {
    const backend = await backendOnDisk(() => mebibyte);
    for (const [i, sizes] of earlierViews.entries()) {
      const earlier = await backend.openView();
      for (const [j, sizeBytes] of sizes.entries()) {
        backend.put(buckets.key, 'hot', Buffer.alloc(sizeBytes));
        backend.put(buckets.key, `kept ${i} ${j}`, Buffer.alloc(20_000));
        await backend.commit().done;
      }
      earlier.close();
    }
    const view = await backend.openView();
    backend.put(buckets.key, 'large', Buffer.alloc(250_000));
    await commitTinyWrites(backend, 2);
    expect(view.range(buckets.key, { from: '' })).toHaveLength(1 + earlierViews.flat().length);
  });
  return fc.assert(property, { seed: testSeed(), numRuns: scaled(5), endOnFailure: true });
});

async function backendOnDisk(freeBytesAt: (sizeBytes: number) => number): Promise<Backend> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-views-'));
  const freeBytes = async (path: string): Promise<number> => freeBytesAt(statSync(path).size);
  const backend = await quietFactory(directory, { freeBytes }).open('db');
  onTestFinished(() => backend.close().then(() => rm(directory, { recursive: true })));
  return backend;
}

async function commitTinyWrites(backend: Backend, commits: number): Promise<void> {
  for (let i = 0; i < commits; i++) {
    backend.put(buckets.key, 'hot', Buffer.of(i));
    await backend.commit().done;
  }
}

async function viewUnderWrites(backend: Backend, commits: number): Promise<BackendView> {
  const view = await backend.openView();
  for (let i = 0; i < commits; i++) {
    backend.put(buckets.key, 'hot', Buffer.alloc(mebibyte / 4, i));
    await backend.commit().done;
  }
  return view;
}
