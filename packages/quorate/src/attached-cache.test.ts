/** The read cache of a process that does not own its shared directory. The contract suite has its ordinary results. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { freeUrl } from '@quorate/base/testing';
import { nodeClock, SharedDataDir } from '@quorate/runtime';
import { expect, onTestFinished, test, vi } from 'vitest';
import { nodePlatform } from './node-platform.ts';
import { openOn } from './open.ts';
import type { DurableOptions } from './options.ts';
import type { Quorate } from './quorate.ts';
import { hitCountOf, missCountOf, untilAttachedHit, withClientPort } from './testing/cache-hits.ts';
import { sourcePlatform } from './testing/source-thread.ts';

const eventually = { timeout: 30_000 };

/** Returns the two handles of a new directory, of which `other` has hits for the key `k`. */
async function cachedPair(options: Partial<DurableOptions> = {}) {
  const parent = mkdtempSync(join(tmpdir(), 'attached-'));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  const dataDir = join(parent, 'data');
  const platform = options.thread === true ? await sourcePlatform(parent) : nodePlatform;
  const start = async (more: Partial<DurableOptions> = {}): Promise<Quorate> => {
    const db = await openOn(platform, {
      dataDir,
      shared: true,
      logger: silentLogger,
      ...withClientPort,
      ...options,
      ...more,
    });
    onTestFinished(() => db.close());
    return db;
  };
  const [owner, other] = [await start(), await start()];
  const get = vi.fn(() => other.text.get('k'));
  const untilHit = (): Promise<string | undefined> => untilAttachedHit(owner, get);
  await owner.text.put('k', 'old');
  expect(await untilHit()).toBe('old');
  return { dataDir, owner, other, untilHit, start, getCount: () => get.mock.calls.length };
}

test.for([false, true])("sees the owner's writes, and leaves no file behind, with thread: %s", async (thread) => {
  const { dataDir, owner, other, untilHit } = await cachedPair({ thread });
  await owner.text.put('k', 'new');
  expect([await other.text.get('k'), await untilHit()]).toEqual(['new', 'new']);
  await other.close();
  await owner.close();
  expect(readdirSync(dataDir)).not.toContain('lock.tmp');
});

test("reports all its hits to the owner's metrics, also those of its last gets", async () => {
  const { owner, getCount } = await cachedPair();
  const counted = async (): Promise<number> => (await hitCountOf(owner)) + (await missCountOf(owner));
  await vi.waitFor(async () => expect(await counted()).toBe(getCount()), eventually);
  expect(await hitCountOf(owner)).toBeGreaterThan(0);
});

test('does not overtake a write of its own that it has not awaited', async () => {
  const { owner, other, untilHit } = await cachedPair();
  await other.text.put('session', 'open');
  await untilHit();
  const before = await missCountOf(owner);
  await Promise.all([other.text.put('k', 'new'), other.text.get('k')]);
  expect(await missCountOf(owner)).toBe(before + 1);
});

test('has hits despite writes of other keys once its last watch has ended', async () => {
  const { owner, other } = await cachedPair();
  const map = await other.text.follow('followed/');
  const afterWrite = async (): Promise<unknown> => {
    await owner.text.put('followed/key', 'value');
    return other.text.get('k');
  };
  await untilAttachedHit(owner, afterWrite, 1);
  map.close();
  expect(await untilAttachedHit(owner, afterWrite)).toBe('old');
});

test('takes 1/64 of its memory limit, and a record 1/64 of that', async () => {
  const { owner, start } = await cachedPair();
  const { text } = await start({ tuning: { memoryBudgetBytes: 64 * 64 * 50_000 } });
  const values = ['x'.repeat(49_900), 'x'.repeat(50_000)];
  await owner.text.putAll(values.map((value, i) => [`key ${i}`, value] as const));
  expect(await untilAttachedHit(owner, () => Promise.all([text.get('key 0'), text.get('key 1')]), 1)).toEqual(values);
});

test('has hits again after another process has tried to lock the directory', async () => {
  const { dataDir, owner, other, untilHit } = await cachedPair();
  const contender = await SharedDataDir.open(dataDir, nodeClock);
  expect(await contender.tryLock()).toBeUndefined();
  contender.socket.close();
  await owner.text.put('k', 'new');
  expect([await other.text.get('k'), await untilHit()]).toEqual(['new', 'new']);
});

test('has hits with authentication enabled, like the owner', async () => {
  const { owner, other, untilHit } = await cachedPair();
  await owner.auth.userAdd('root');
  await owner.auth.userGrantRole('root', 'root');
  await owner.auth.enable();
  await owner.text.put('k', 'new');
  expect([await other.text.get('k'), await untilHit()]).toEqual(['new', 'new']);
});

test("has hits through a fleet's only voter", async () => {
  const url = await freeUrl();
  const { owner, other, untilHit } = await cachedPair({ cluster: { join: [url], voters: 1, listenPeerUrls: [url] } });
  await owner.text.put('k', 'new');
  expect([await other.text.get('k'), await untilHit()]).toEqual(['new', 'new']);
});
