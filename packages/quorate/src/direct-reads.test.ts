/** The direct reads of a process that does not own its shared directory. The contract suite has their ordinary results. */
import { spawnSync } from 'node:child_process';
import { existsSync, linkSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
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
import { hitCountOf, missCountOf, scrape, untilHit as untilDirect, withClientPort } from './testing/cache-hits.ts';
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
  const untilHit = (): Promise<string | undefined> => untilDirect(owner, get);
  await owner.text.put('k', 'old');
  expect(await untilHit()).toBe('old');
  return { dataDir, owner, other, untilHit, start, getCount: () => get.mock.calls.length };
}

/** Rejects unless `reading` resolves without an event loop iteration. */
async function immediate<T>(reading: Promise<T>): Promise<T> {
  let isDone = false;
  const settled = reading.finally(() => (isDone = true));
  for (let i = 0; i < 100; i++) await undefined;
  return isDone ? settled : settled.then(() => Promise.reject(new Error('the read has made a request')));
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

test('with a watch, sends a request after each event, and none after writes of other keys', async () => {
  const { owner, other } = await cachedPair();
  const map = await other.text.follow('followed/');
  const afterWrite = (key: string) => async (): Promise<unknown> => {
    await owner.text.put(key, 'value');
    return [await other.text.get('k'), await other.text.get('k')];
  };
  await untilDirect(owner, afterWrite('followed/key'), 1);
  await untilDirect(owner, afterWrite('unwatched'));
  map.close();
  expect(await untilDirect(owner, afterWrite('followed/key'))).toEqual(['old', 'old']);
});

test('reads large values and missing keys that it has never requested, also after a defragmentation', async () => {
  const { owner, other } = await cachedPair();
  const large = 'x'.repeat(1_000_000);
  await owner.text.putAll(Object.entries({ small: 'small', large, deleted: '' }));
  await owner.text.delete('deleted');
  // The member copies no row for a getMany, so these come from the file once they are committed.
  const read = () => immediate(other.text.getMany(['small', 'large', 'deleted', 'absent']));
  expect(await vi.waitFor(read, eventually)).toEqual(['small', large, undefined, undefined]);
  await owner.maintenance.defragment();
  await owner.text.put('small', 'new');
  expect(await vi.waitFor(read, eventually)).toEqual(['new', large, undefined, undefined]);
});

test('finds every key while the table is outgrown and rebuilt', async () => {
  const { owner, other } = await cachedPair();
  const sizeBytes = async (): Promise<number> => (await scrape(owner))('quorate_key_table_bytes');
  const firstBytes = await sizeBytes();
  for (let batch = 0; batch < 10; batch++) {
    await owner.json.putAll(Array.from({ length: 1_000 }, (_, i) => [`${i}/${batch}`, batch] as const));
    await owner.json.delete(`7/${batch}`);
    expect(await other.json.getMany([`7/${batch}`, `999/${batch}`, '0/0'])).toEqual([undefined, batch, 0]);
  }
  const read = () => Promise.all(['7/3', '8/3', '999/9'].map((key) => other.json.get(key)));
  expect([await untilDirect(owner, read), (await sizeBytes()) > firstBytes]).toEqual([[undefined, 3, 9], true]);
});

test('keeps a table only from the first get until the last other process leaves', async () => {
  const { owner, other, start } = await cachedPair();
  const hasTable = async (): Promise<boolean> => (await scrape(owner))('quorate_key_table_bytes') > 0;
  expect(await hasTable()).toBe(true);
  await other.close();
  await vi.waitFor(async () => expect(await hasTable()).toBe(false), eventually);
  await (await start()).text.put('k', await owner.text.get('k').then(String));
  expect(await hasTable()).toBe(false);
});

test.runIf(process.platform === 'linux')('gives a child no descriptor, and keeps none after closing', async () => {
  const { dataDir, owner, other } = await cachedPair();
  const list = (pid: unknown): string => spawnSync('ls', ['-l', `/proc/${pid}/fd`], { encoding: 'utf8' }).stdout;
  const traces = (text: string): boolean[] => [text.includes('quorate-key-table'), text.includes(dataDir)];
  expect([traces(list(process.pid)), traces(list('self'))]).toEqual([
    [true, true],
    [false, false],
  ]);
  await other.close();
  await owner.close();
  expect(traces(list(process.pid) + readFileSync('/proc/self/maps', 'utf8'))).toEqual([false, false]);
});

test.runIf(process.platform === 'linux')(
  'does not retain the space of a defragmented file while it is idle',
  async () => {
    const { dataDir, owner } = await cachedPair();
    await owner.maintenance.defragment();
    const paths = readdirSync('/proc/self/fd').map((name) => `/proc/self/fd/${name}`);
    const replaced = paths.filter((path) => existsSync(path) && readlinkSync(path) === `${dataDir}/db (deleted)`);
    expect(replaced.filter((path) => statSync(path).size > 0)).toEqual([]);
  },
);

test('keeps a hard link to the file that a defragmentation replaces', async () => {
  const { dataDir, owner } = await cachedPair();
  linkSync(join(dataDir, 'db'), `${dataDir}.link`);
  await owner.maintenance.defragment();
  expect(statSync(`${dataDir}.link`).size).toBeGreaterThan(0);
});

test("sends requests once the owner's lock socket is deleted", async () => {
  const { dataDir, owner, other } = await cachedPair();
  rmSync(join(dataDir, 'lock.tmp'), { recursive: true });
  expect(await untilDirect(owner, () => other.text.get('k'), 1)).toBe('old');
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
