import { chown, mkdir, mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buckets, defragmentClosedStore, lmdbBackendFactory } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { acquireDataDir } from './data-dir.ts';
import { defragmentDataDir } from './defragment-data-dir.ts';

let root: string;
let dataDir: string;
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'quorate-defrag-'));
  dataDir = join(root, 'data');
});
afterEach(async () => {
  await rm(root, { recursive: true, force: true });
});

const logger = silentLogger;

function openStore() {
  const clock = nodeClock;
  return lmdbBackendFactory({ directory: dataDir, clock, logger, meter: silentMeter, crash: noCrashPoints }).open('db');
}

test('offline defragmentation shrinks the store and preserves its rows and file owner', async () => {
  const store = await openStore();
  for (let i = 0; i < 1_000; i++) store.put(buckets.key, String(i).padStart(4, '0'), Buffer.alloc(3_000, i));
  await store.commit().done;
  for (let i = 0; i < 1_000; i++) if (i % 20 !== 0) store.remove(buckets.key, String(i).padStart(4, '0'));
  const rows = store.range(buckets.key, { from: '' });
  await store.close();
  if (process.geteuid?.() === 0) await chown(join(dataDir, 'db'), 1234, 1235);
  const { size: before, uid, gid } = await stat(join(dataDir, 'db'));
  const done = await defragmentDataDir({ dataDir, logger });
  expect(done.sizeBytesBefore).toBeLessThanOrEqual(before);
  expect((await stat(join(dataDir, 'db'))).size).toBeLessThan(before / 4);
  expect(await readdir(dataDir)).toEqual(['db']);
  expect(await stat(join(dataDir, 'db'))).toMatchObject({ uid, gid });
  const again = await openStore();
  expect(again.range(buckets.key, { from: '' })).toEqual(rows);
  await again.close();
});

test.each(['defragAfterCopy', 'defragBeforeRename', 'defragAfterRename'])(
  'a failure at %s leaves a complete store',
  async (point) => {
    const store = await openStore();
    for (let i = 0; i < 100; i++) store.put(buckets.key, String(i), Buffer.alloc(300, i));
    const rows = store.range(buckets.key, { from: '' });
    await store.close();
    const hit = (name: string): void => {
      if (name === point) throw new Error('crashed');
    };
    const options = {
      directory: dataDir,
      clock: nodeClock,
      logger,
      meter: silentMeter,
      crash: { ...noCrashPoints, hit },
    };
    await expect(defragmentClosedStore(options, 'db')).rejects.toThrow('crashed');
    const again = await openStore();
    expect(again.range(buckets.key, { from: '' })).toEqual(rows);
    expect((await readdir(dataDir)).sort()).toEqual(['db', 'db-lock']);
    await again.close();
  },
);

test('rejects a missing directory, a missing store and a running member, without creating files', async () => {
  await expect(defragmentDataDir({ dataDir, logger })).rejects.toThrow('the directory does not exist');
  await mkdir(dataDir);
  await expect(defragmentDataDir({ dataDir, logger })).rejects.toThrow('the directory contains no store');
  expect((await readdir(dataDir)).filter((name) => name.startsWith('db'))).toEqual([]);
  const owned = await acquireDataDir(dataDir, nodeClock);
  await expect(defragmentDataDir({ dataDir, logger })).rejects.toThrow('cannot lock');
  await owned.release();
});
