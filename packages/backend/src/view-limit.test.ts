import { statSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Backend, BackendView } from './backend.ts';
import { buckets } from './buckets.ts';
import { quietFactory } from './testing/quiet-factory.ts';
import { endangersDisk, ViewCanceledError } from './view-limit.ts';

const mebibyte = 1024 ** 2;

test.each([
  { unused: 600, free: 400, endangers: false },
  { unused: 350, free: 148, endangers: true },
  { unused: 50_000, free: 256, endangers: false },
  { unused: 300, free: 255, endangers: true },
  { unused: 10, free: 9, endangers: true },
  { unused: 1, free: 9, endangers: false },
])('compares the unused MiB of the file with the free MiB of the disk: %o', ({ unused, free, endangers }) => {
  expect(endangersDisk(unused * mebibyte, free * mebibyte)).toBe(endangers);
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
  // Half of the disk, plus one commit of about 0.3 MiB for each attempt.
  expect(backend.sizeBytes()).toBeLessThan((4 + 8 * 0.3) * mebibyte);
  expect((await viewUnderWrites(backend, 8)).range(buckets.key, { from: '' })).toHaveLength(1);
  await backend.close();
});

test('keeps a view on a nearly full disk while the file does not grow', async () => {
  const backend = await backendOnDisk(() => mebibyte / 2);
  backend.put(buckets.key, 'hot', Buffer.alloc(4 * mebibyte));
  await backend.commit().done;
  await commitTinyWrites(backend, 3);
  const keys = Array.from({ length: 5_000 }, (_, i) => String(i).padStart(200, '0'));
  for (const key of keys) backend.put(buckets.key, key, Buffer.alloc(100));
  const view = await backend.openView();
  for (const key of keys) backend.remove(buckets.key, key);
  await backend.commit().done;
  await commitTinyWrites(backend, 2);
  expect(view.range(buckets.key, { from: '' })).toHaveLength(keys.length + 1);
});

test('does not charge a view for the pages that a compaction frees', async () => {
  const backend = await backendOnDisk(() => 2 * mebibyte);
  backend.put(buckets.key, 'hot', Buffer.alloc(4 * mebibyte));
  await backend.commit().done;
  const sizeBytes = backend.sizeBytes();
  const view = await viewUnderWrites(backend, 3);
  expect(backend.sizeBytes()).toBeGreaterThan(sizeBytes);
  expect(view.range(buckets.key, { from: '' })).toHaveLength(1);
});

test('cancels a view as soon as the file grows, if writes have used up more free pages than the disk has left', async () => {
  const backend = await backendOnDisk(() => 3 * mebibyte);
  backend.put(buckets.key, 'hot', Buffer.alloc(4 * mebibyte));
  await backend.commit().done;
  await commitTinyWrites(backend, 3);
  const view = await viewUnderWrites(backend, 20);
  expect(() => view.range(buckets.key, { from: '' })).toThrow(ViewCanceledError);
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

test('keeps a view above the reserve, even after a canceled one', async () => {
  let freeBytes = mebibyte;
  const backend = await backendOnDisk(() => freeBytes);
  const canceled = await viewUnderWrites(backend, 10);
  expect(() => canceled.range(buckets.key, { from: '' })).toThrow(ViewCanceledError);
  freeBytes = 256 * mebibyte;
  const sizeBytes = backend.sizeBytes();
  const view = await viewUnderWrites(backend, 20);
  expect(backend.sizeBytes()).toBeGreaterThan(sizeBytes);
  expect(view.range(buckets.key, { from: '' })).toHaveLength(1);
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
