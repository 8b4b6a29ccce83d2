/** Checks which pages a get loads, and that a cached store stops paying for them. */
import { readSync, statSync, utimesSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Key } from '@quorate/base';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import type { Backend, PinnedRows } from '../../backend.ts';
import { buckets } from '../../buckets.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';
import { burstGetsMax, GetPrefetcher, getsAfterIsolatedFault, prefetchedGets } from './get-prefetcher.ts';
import type { FileRowSource } from './row-finder.ts';

const keyOf = (i: number): Key => String(i).padStart(17, '0');
const largeRow = 7;
const valueOfRow = (i: number): Buffer => Buffer.alloc(i === largeRow ? 10_000 : 1_500, `value ${i},`);

let directory: string;
let backend: Backend;
let file: PinnedRows;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-get-prefetch-'));
  backend = await quietFactory(directory).open('db');
  for (let i = 0; i < 2_000; i++) backend.put(buckets.key, keyOf(i), valueOfRow(i));
  await backend.commit().done;
  file = backend.pinRows()!;
});

afterAll(async () => {
  file.close();
  await backend.close();
  await rm(directory, { recursive: true, force: true });
});

/** Returns a prefetcher, and a function that returns the bytes that it reads for a row. */
function observed(countFaults = () => 0) {
  const { descriptor } = file.source as FileRowSource;
  const reads: Buffer[] = [];
  const prefetcher = new GetPrefetcher((target, at, length, position) => {
    readSync(descriptor, target, at, length, position);
    reads.push(Buffer.from(target.subarray(at, at + length)));
  }, countFaults);
  const get = (i: number): Buffer => {
    prefetcher.beforeGet(keyOf(i));
    return Buffer.concat(reads.splice(0));
  };
  return { prefetcher, get };
}

test.each([3, largeRow, 1_999])('loads the value of row %i, and only a few pages besides', (i) => {
  const read = observed().get(i);
  expect(read.includes(valueOfRow(i))).toBe(true);
  expect(read.length - valueOfRow(i).length).toBeLessThan(4 * 16_384);
});

test('stops while the process has no major page faults, and resumes after one', async () => {
  let faults = 0;
  const { prefetcher, get } = observed(() => faults);
  for (let i = 0; i < prefetchedGets; i++) prefetcher.beforeGet(keyOf(largeRow));
  get(largeRow);
  const prefetchedOf = async (count: number): Promise<number> => {
    let prefetched = 0;
    for (let i = 0; i < count; i++, await undefined) if (get(largeRow).length > 0) prefetched++;
    return prefetched;
  };
  expect(await prefetchedOf(1_000)).toBe(0);
  faults++;
  expect(await prefetchedOf(1_000)).toBeGreaterThanOrEqual(1_000 - 64);
});

test('resumes only briefly after an isolated fault, and fully after the next', async () => {
  let faults = 0;
  const { prefetcher, get } = observed(() => faults);
  for (let i = 0; i < 3 * prefetchedGets; i++) prefetcher.beforeGet(keyOf(largeRow));
  get(largeRow);
  const counts: number[] = [];
  while (faults++ < 2) {
    let prefetched = 0;
    for (let i = 0; i < 1_000; i++, await undefined) if (get(largeRow).length > 0) prefetched++;
    counts.push(prefetched);
  }
  expect(counts[0]).toBe(getsAfterIsolatedFault + 1);
  expect(counts[1]).toBeGreaterThanOrEqual(1_000 - 64);
});

test('lets batches skip it only while the store is warm', () => {
  let faults = 0;
  const { prefetcher } = observed(() => faults);
  const skipCount = (): number => Array.from({ length: 100 }).filter(() => prefetcher.skips(burstGetsMax)).length;
  expect(skipCount()).toBe(0);
  for (let i = 0; i < 2 * prefetchedGets; i++) prefetcher.beforeGet(keyOf(largeRow));
  expect(skipCount()).toBe(100);
  faults++;
  expect(skipCount()).toBeLessThan(64 / burstGetsMax);
});

test('resumes after a single cold get, if the store is still cold when the prefetching ends', async () => {
  let faults = 0;
  const { prefetcher, get } = observed(() => faults);
  for (let i = 0; i < prefetchedGets; i++) prefetcher.beforeGet(keyOf(largeRow));
  await undefined;
  for (let i = 0; i < 100; i++, await undefined) if (get(largeRow).length === 0) faults++;
  expect(faults).toBe(1);
});

test("does not resume for the application's own file reads", async () => {
  const usage = { ...process.resourceUsage() };
  const spy = vi.spyOn(process, 'resourceUsage').mockImplementation(() => ({ ...usage, fsRead: usage.fsRead++ }));
  onTestFinished(() => spy.mockRestore());
  const read = vi.fn();
  const prefetcher = new GetPrefetcher(read);
  const getMany = (count: number): void => {
    for (let i = 0; i < count; i++) prefetcher.beforeGet(keyOf(largeRow));
  };
  getMany(prefetchedGets);
  await undefined;
  read.mockClear();
  getMany(1_000);
  expect([spy.mock.calls.length > 0, read.mock.calls.length]).toEqual([true, 0]);
});

test('leaves the later rows of a long range to the read-ahead', async () => {
  const { get } = observed();
  const prefetched = Array.from({ length: 100 }, () => get(largeRow)).filter(({ length }) => length > 0);
  expect(prefetched).toHaveLength(burstGetsMax);
  await undefined;
  expect(get(largeRow).length).toBeGreaterThan(0);
});

test.each([
  ['the rows of a transaction', (i: number) => [5, i], burstGetsMax],
  ['consecutive revisions', (i: number) => [i, 0], burstGetsMax],
  ['pairs of revisions', (i: number) => [i + (i >> 1), 0], 100],
  ['revisions in reverse', (i: number) => [100 - i, 0], 100],
])('leaves only a long series of later rows to the read-ahead: %s', async (_name, revisionOf, count) => {
  const read = vi.fn(() => {
    throw new Error('EIO');
  });
  const prefetcher = new GetPrefetcher(read);
  for (let i = 0; i < 100; i++, await undefined) {
    const numbers = revisionOf(i).map((number) => String.fromCharCode(number).padStart(8, '\0'));
    prefetcher.beforeGet(numbers.join('_'));
  }
  expect(read).toHaveBeenCalledTimes(count);
});

test('follows commits', async () => {
  const { prefetcher, get } = observed();
  get(0);
  backend.put(buckets.key, keyOf(5_000), valueOfRow(5_000));
  await backend.commit().done;
  prefetcher.committed();
  expect(get(5_000).includes(valueOfRow(5_000))).toBe(true);
});

test.runIf(process.platform === 'linux')('does not update the access time, which would wait for a stalled disk', () => {
  const path = join(directory, 'db');
  utimesSync(path, 0, new Date());
  observed().get(3);
  expect(statSync(path).atimeMs).toBe(0);
});

test('ignores unreadable pages', () => {
  const prefetcher = new GetPrefetcher(() => {
    throw new Error('EIO');
  });
  expect(() => prefetcher.beforeGet(keyOf(0))).not.toThrow();
});

test('the backend announces its commits, and its gets of key rows', async () => {
  const beforeGet = vi.spyOn(GetPrefetcher.prototype, 'beforeGet');
  const committed = vi.spyOn(GetPrefetcher.prototype, 'committed');
  onTestFinished(() => void vi.restoreAllMocks());
  backend.put(buckets.meta, 'mark', Buffer.of(1));
  await backend.commit().done;
  backend.get(buckets.meta, 'mark');
  expect(backend.get(buckets.key, keyOf(3))).toEqual(valueOfRow(3));
  expect([committed.mock.calls.length, beforeGet.mock.calls]).toEqual([1, [[keyOf(3)]]]);
});
