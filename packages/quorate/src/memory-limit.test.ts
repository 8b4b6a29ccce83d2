/** What an embedded member copies, frees and rejects under a memory limit. The soak tests measure the peaks. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { Client } from '@quorate/client';
import { Status } from '@quorate/proto';
import { nodeClock } from '@quorate/runtime';
import { MemberMemory, type MemoryLimit } from '@quorate/server';
import { expect, onTestFinished, test, vi } from 'vitest';
import { op } from './index.ts';
import { nodePlatform } from './node-platform.ts';
import { open, openOn } from './open.ts';
import type { OpenOptions } from './options.ts';
import type { Quorate } from './quorate.ts';
import type { Platform } from './replicas/platform.ts';
import { ThreadChannel } from './replicas/thread/thread-channel.ts';
import { scrape, untilHit, withClientPort } from './testing/cache-hits.ts';
import { sourcePlatform } from './testing/source-thread.ts';

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'memory-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

async function start(
  platform: Platform,
  options: Pick<OpenOptions, 'thread' | 'tuning' | 'listenClientUrls'> = {},
): Promise<Quorate> {
  const db = await openOn(platform, { dataDir: newDirectory(), logger: silentLogger, ...options });
  onTestFinished(() => db.close());
  return db;
}

/** Opens a member under a limit of 256 MB, of which `usedBytes` are in use. */
async function startMeasured(
  usedBytes: () => number,
  more: Partial<MemoryLimit> = {},
): Promise<{ db: Quorate; memory: MemberMemory }> {
  const memory = new MemberMemory(nodeClock, { limitBytes: 256e6, usedBytes, ...more });
  const adaptMember: Platform['adaptMember'] = ({ config, runtime }) => ({ config, runtime: { ...runtime, memory } });
  return { db: await start({ ...nodePlatform, adaptMember }), memory };
}

test('a direct read takes up to 1/256 of the limit, and the key table up to 1/16', async () => {
  const platform = await sourcePlatform(newDirectory());
  const memoryBudgetBytes = 256 * 500_000;
  const db = await start(platform, { ...withClientPort, thread: true, tuning: { memoryBudgetBytes } });
  const values = ['x'.repeat(499_000), 'x'.repeat(500_000)];
  await db.text.putAll(values.map((value, i) => [`key ${i}`, value] as const));
  await untilHit(db, () => db.text.get('key 0'));
  expect(await untilHit(db, async () => [await db.text.get('key 0'), await db.text.get('key 1')], 1)).toEqual(values);
  const sizeBytes = (await scrape(db))('quorate_key_table_bytes');
  expect([sizeBytes > memoryBudgetBytes / 64, sizeBytes < memoryBudgetBytes / 16]).toEqual([true, true]);
});

test.for([false, true])('a long list is complete and in order, with thread: %s', async (thread) => {
  const platform = await sourcePlatform(newDirectory());
  const db = await start(platform, { thread, tuning: { memoryBudgetBytes: 256e6, maxRequestBytes: 4e6 } });
  const sizes = [...Array<number>(600).fill(700), 0, 2_200_000, 20_000, 2_200_000, 100];
  await Promise.all(sizes.map((size, i) => db.kv.put(`key/${1_000 + i}`, Buffer.alloc(size, i))));
  const { header } = await db.kv.put('mark', '');
  await db.kv.delete('key/1300');

  const list = await db.kv.get('key/', { prefix: true, revision: header.revision, limit: 604 });
  const rows = list.kvs.map(({ key, value }, i) => [String(key), value.equals(Buffer.alloc(sizes[i]!, i))]);
  expect(rows).toEqual(Array.from({ length: 604 }, (_, i) => [`key/${1_000 + i}`, true]));
  expect(list).toMatchObject({ count: 605, more: true });
});

test('a scan gets small pages in both directions, even if a large one would fit in the free memory', async () => {
  const { db } = await startMeasured(() => 100e6);
  await Promise.all(Array.from({ length: 45 }, (_, i) => db.kv.put(`key/${i}`, Buffer.alloc(1e6))));
  const get = vi.spyOn(db.kv, 'get');
  for (const reverse of [false, true]) for await (const _ of db.bytes.scan('key/', { reverse })) break;
  expect(get.mock.settledResults.map(({ value }) => value.kvs.length)).toEqual([5, 5]);
});

test('without a memory limit, a scan whose limit is one page takes one request', async () => {
  await using db = await open({ inMemory: true });
  await db.bytes.putAll(Array.from({ length: 1_001 }, (_, i) => [`key/${1_000 + i}`, Buffer.alloc(6_000)]));
  const get = vi.spyOn(db.kv, 'get');
  for await (const _ of db.bytes.scan('key/', { limit: 1_000 })) break;
  expect(get.mock.settledResults.map(({ value }) => value.kvs.length)).toEqual([1_000]);
});

test("a member's memory limit does not split the page of a remote client", async () => {
  const db = await start(nodePlatform, { ...withClientPort, tuning: { memoryBudgetBytes: 256e6 } });
  await db.bytes.putAll(Array.from({ length: 1_001 }, (_, i) => [`key/${1_000 + i}`, Buffer.alloc(6_000)]));
  await using client = new Client({ endpoints: [`127.0.0.1:${db.clientPorts[0]}`] });
  const get = vi.spyOn(client.kv, 'get');
  await client.bytes.scan('key/', { limit: 1_000 }).next();
  expect(get.mock.settledResults.map(({ value }) => value.kvs.length)).toEqual([1_000]);
});

test.for([false, true])('only a page that has the whole scan can be large, with reverse: %s', async (reverse) => {
  const { db } = await startMeasured(() => 100e6);
  await db.bytes.putAll(Array.from({ length: 1_001 }, (_, i) => [`key/${1_000 + i}`, Buffer.alloc(6_000)]));
  const { revision } = (await db.kv.get('key/')).header;
  const get = vi.spyOn(db.kv, 'get');
  for (const options of [{}, { start: 'key/1001', revision }, { start: 'key/1001' }, { limit: 999 }])
    for await (const _ of db.bytes.scan('key/', { ...options, reverse })) break;
  const [first, later, ...whole] = get.mock.settledResults.map(({ value }) => value.kvs.length);
  expect(Math.max(first, later) * 6_000).toBeLessThan(4.5 * 2 ** 20);
  expect(whole).toEqual([1_000, 999]);
});

test('a scan that does not fit in one response gets small pages', async () => {
  const { db } = await startMeasured(() => 100e6);
  for (let i = 0; i < 10; i++)
    await db.bytes.putAll(Array.from({ length: 9 }, (_, j) => [`key/${i}${j}`, Buffer.alloc(1e6)]));
  const get = vi.spyOn(db.kv, 'get');
  await db.bytes.scan('key/').next();
  expect(get.mock.settledResults.map(({ value }) => value.kvs.length)).toEqual([5]);
});

test('a list needs only its own size in free memory, as after a large delete', async () => {
  let usedBytes = 236e6;
  const { db } = await startMeasured(() => usedBytes);
  await Promise.all(Array.from({ length: 17 }, (_, i) => db.kv.put(`key/${i}`, Buffer.alloc(1e6))));
  expect((await db.kv.get('key/', { prefix: true })).kvs).toHaveLength(17);
  usedBytes = 240e6;
  await expect(db.kv.get('key/', { prefix: true })).rejects.toMatchObject({ status: Status.RESOURCE_EXHAUSTED });
});

test("a list waits for a collection if the garbage of the member's thread is in its way", async () => {
  let usedBytes = 100e6;
  const collect = vi.fn(() => {
    usedBytes = 200e6;
  });
  const { db, memory } = await startMeasured(() => usedBytes, { hasThread: true, collect });
  vi.spyOn(memory, 'tick').mockReturnValue();
  await Promise.all(Array.from({ length: 14 }, (_, i) => db.kv.put(`key/${i}`, Buffer.alloc(1e6))));
  usedBytes = 250e6;
  expect((await db.kv.get('key/', { prefix: true })).kvs).toHaveLength(14);
  expect(collect).toHaveBeenCalledOnce();
});

test('apply reports the entries and rows that leave garbage', async () => {
  const { db, memory } = await startMeasured(() => 100e6);
  await db.kv.txn({ success: Array.from({ length: 100 }, (_, i) => op.put(`key/${i}`, '')) });
  const applied = vi.spyOn(memory, 'applied');
  await db.kv.delete('key/', { prefix: true });
  await db.kv.put('large', Buffer.alloc(100_000));
  const total = (at: 0 | 1): number => applied.mock.calls.reduce((sum, given) => sum + given[at], 0);
  expect([Math.round(total(0) / 1_000), Math.floor(total(1) / 10)]).toEqual([100, 10]);
});

test("with thread, a successful put frees its encoded request, and leaves the caller's value", async () => {
  const db = await start(await sourcePlatform(newDirectory()), { thread: true });
  const call = vi.spyOn(ThreadChannel.prototype, 'call');
  onTestFinished(() => call.mockRestore());
  await db.kv.put('first', '');
  const value = Buffer.alloc(100_000, 1);
  await db.kv.put('key', value);
  expect([call.mock.lastCall![1].length, value.length]).toEqual([0, 100_000]);
  expect(value.equals((await db.bytes.get('key'))!)).toBe(true);
});

test("a member's thread collects its garbage under a budget, without a warning", async () => {
  const prelude = `
    import vm from 'node:vm';
    import { BroadcastChannel } from 'node:worker_threads';
    const { measureMemory } = vm;
    vm.measureMemory = async (options) => {
      await measureMemory(options);
      const channel = new BroadcastChannel('collections');
      channel.postMessage(process.execArgv);
      channel.close();
    };
    const kept = [];
    setInterval(() => kept.push(Buffer.allocUnsafeSlow(1e6)), 10).unref();`;
  const channel = new BroadcastChannel('collections');
  onTestFinished(() => channel.close());
  const collected = new Promise((resolve) => {
    channel.onmessage = (event) => resolve((event as MessageEvent).data);
  });
  await start(await sourcePlatform(newDirectory(), prelude), { thread: true, tuning: { memoryBudgetBytes: 64e6 } });
  expect(await collected).toEqual(['--disable-warning=ExperimentalWarning']);
});
