/** The size, the option and the metrics of an embedded member's row cache. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { replaceSystem, system } from '@quorate/client/internal';
import { PromMeter, rowCacheBytesDefault } from '@quorate/runtime';
import { expect, onTestFinished, test, vi } from 'vitest';
import { open } from './open.ts';
import type { Tuning } from './options.ts';

const mebibyte = 1024 * 1024;
const entries = Array.from({ length: 1_200 }, (_, i) => [`key/${1_000 + i}`, `${i} `.repeat(100)] as const);

async function start(tuning: Tuning, inMemory = false) {
  const dataDir = mkdtempSync(join(tmpdir(), 'row-cache-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const meter = new PromMeter({ processMetrics: false });
  const db = await open({ ...(inMemory ? { inMemory } : { dataDir }), tuning, meter });
  onTestFinished(() => db.close());
  await db.text.putAll(entries);
  const metrics = async (): Promise<Record<string, number>> => {
    const series = (await meter.text()).matchAll(/^quorate_row_cache_([a-z]+)_\w+ (\d+)$/gm);
    return Object.fromEntries([...series].map(([, name, value]) => [name, Number(value)]));
  };
  const expectList = async (): Promise<void> => expect([...(await db.text.map('key/'))]).toEqual(entries);
  return { db, metrics, expectList };
}

test('the default is 64 MiB, or 1/64 of a smaller budget, container or host, and none for a small one', () => {
  const sizes = [
    rowCacheBytesDefault(0, 16_384 * mebibyte),
    rowCacheBytesDefault(0, 512 * mebibyte),
    rowCacheBytesDefault(1_024 * mebibyte, 16_384 * mebibyte),
    rowCacheBytesDefault(256 * mebibyte, 16_384 * mebibyte),
    rowCacheBytesDefault(0, 384 * mebibyte),
    rowCacheBytesDefault(-1, 512 * mebibyte),
  ];
  expect(sizes.map((bytes) => bytes / mebibyte)).toEqual([64, 8, 16, 0, 0, 8]);
});

test('writes and gets take no memory, and a second list only hits, also after a defragmentation', async () => {
  const { db, metrics, expectList } = await start({});
  await db.text.update(entries[0]![0], (value) => value!);
  await db.text.getMany(entries.map(([key]) => key));
  expect(await metrics()).toEqual({ size: 0, hits: 0, misses: 0 });
  await expectList();
  await db.maintenance.defragment();
  await expectList();
  expect(await metrics()).toMatchObject({ hits: entries.length, misses: entries.length });
});

test('a list is complete if the ring wraps during it, and the cache stays within its size', async () => {
  const { metrics, expectList } = await start({ rowCacheBytes: 20_000 });
  await Promise.all([expectList(), expectList()]);
  const { size } = await metrics();
  expect(size).toBeGreaterThan(15_000);
  expect(size).toBeLessThanOrEqual(20_000);
});

test.each([
  ['with a size of 0', { rowCacheBytes: 0 }, false],
  ['in memory', {}, true],
])('there is no cache %s', async (_, tuning, inMemory) => {
  const warn = vi.fn();
  onTestFinished(replaceSystem({ ...system(), warn }));
  const { metrics, expectList } = await start(tuning, inMemory);
  await expectList();
  expect([await metrics(), warn.mock.calls]).toEqual([{}, []]);
});
