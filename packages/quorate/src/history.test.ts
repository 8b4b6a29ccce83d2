/** History retention and compaction in an embedded member. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { type OpenOptions, op, open, type Quorate, TestClock, type Tuning } from './index.ts';
import { openOn } from './open.ts';
import { sourcePlatform } from './testing/source-thread.ts';

const noSpace = 'etcdserver: mvcc: database space exceeded';
const compacted = 'etcdserver: mvcc: required revision has been compacted';

const opened: Quorate[] = [];
const directories: string[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((db) => db.close()));
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true, force: true });
});

async function opening(options: OpenOptions): Promise<Quorate> {
  const db = await open(options);
  opened.push(db);
  return db;
}

/** These tests expect warnings about a full store. */
const log = (): void => {};
const logger = { debug: log, info: log, warn: log, error: log };

const inMemory = (tuning: Tuning = {}): Promise<Quorate> => opening({ inMemory: true, tuning, logger });

/** Repeatedly updates ten 1 KB keys until `megabytes` have been written. */
async function update(db: Quorate, megabytes: number): Promise<void> {
  const value = 'x'.repeat(1_000);
  const puts = Array.from({ length: 10 }, (_, i) => op.put(`counter/${i}`, value));
  const rounds = (megabytes * 1_000_000) / 10_000;
  for (let done = 0; done < rounds; done += 20) {
    await Promise.all(Array.from({ length: 20 }, () => db.kv.txn({ success: puts })));
  }
}

/** Returns the oldest readable revision. */
async function oldestRevision(db: Quorate): Promise<number> {
  const last = (await db.maintenance.status()).header!.revision;
  let [low, high] = [1, last];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const isThere = await db.kv.get('counter/0', { revision: middle }).then(
      () => true,
      () => false,
    );
    if (isThere) high = middle;
    else low = middle + 1;
  }
  return low;
}

describe('updates never run out of space', () => {
  test.each<[string, Tuning]>([
    ['with default options', {}],
    ['with revision-based retention', { autoCompaction: { mode: 'revision', revisions: 100 } }],
    ['with one day of retention', { autoCompaction: { mode: 'periodic', periodMs: 86_400_000 } }],
  ])('updates never run out of space %s', async (_name, tuning) => {
    const db = await inMemory({ ...tuning, quotaBackendBytes: 3_000_000 });
    await update(db, 12);
    // The last updates may have started a compaction.
    await vi.waitFor(async () => {
      const { dbSizeInUse, errors } = await db.maintenance.status();
      expect(dbSizeInUse).toBeLessThan(3_000_000);
      expect(errors).toEqual([]);
    }, 30_000);
  });

  test('compact() frees space and disarms the alarm when automatic compaction is disabled', async () => {
    const db = await inMemory({ autoCompaction: false, quotaBackendBytes: 3_000_000 });
    await expect(update(db, 12)).rejects.toThrow(noSpace);
    await expect(db.text.put('a', 'b')).rejects.toThrow(noSpace);
    await db.compact();
    await update(db, 1);
  });

  test('a member full of live data accepts writes again after keys are deleted', async () => {
    const db = await inMemory({ quotaBackendBytes: 3_000_000 });
    let count = 0;
    const fill = async (): Promise<never> => {
      for (;;) await db.text.put(`key/${count++}`, 'x'.repeat(50_000));
    };
    await expect(fill()).rejects.toThrow(noSpace);
    await expect(fill()).rejects.toThrow(noSpace);
    await db.kv.delete('key/', { prefix: true });
    await update(db, 6);
  });
});

test.each<[string, Tuning]>([
  ['a larger quota', { autoCompaction: false, quotaBackendBytes: 12_000_000 }],
  ['automatic compaction', { autoCompaction: true, quotaBackendBytes: 3_000_000 }],
])('a member full of history accepts writes after a restart with %s', async (_name, tuning) => {
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-history-'));
  directories.push(dataDir);
  const full = await open({ dataDir, logger, tuning: { autoCompaction: false, quotaBackendBytes: 3_000_000 } });
  await expect(update(full, 12)).rejects.toThrow(noSpace);
  await full.close();
  const db = await opening({ dataDir, tuning, logger });
  await db.text.put('a', 'b');
  expect((await db.maintenance.status()).errors).toEqual([]);
});

test('a store that fills up between two commits is reported as full', async () => {
  const reports: string[] = [];
  const error = (message: string): unknown => message.includes('(NOSPACE)') && reports.push(message);
  const dataDir = mkdtempSync(join(tmpdir(), 'quorate-history-'));
  directories.push(dataDir);
  const db = await opening({ dataDir, tuning: { quotaBackendBytes: 1_000_000 }, logger: { ...logger, error } });
  for (let i = 0; reports.length === 0; i++)
    await db.bytes.put(`${i}`, Buffer.alloc(20_000)).catch(() => setImmediate());
  expect(reports[0]).toBe('the store is full, so the cluster rejects writes (NOSPACE)');
});

describe('history size limit', () => {
  const tuning: Tuning = { autoCompaction: { mode: 'periodic', periodMs: 3_600_000, versionsMax: 1_000 } };

  test('compacts history above its limit to half of the limit', async () => {
    const clock = new TestClock();
    const db = await opening({ inMemory: true, tuning, logger, clock });
    await update(db, 3);
    // Wait for all compactions. Polling for old revisions would delay them.
    await clock.advance(10_000);
    const { revision } = (await db.maintenance.status()).header!;
    const kept = revision - (await oldestRevision(db));
    // Each revision has ten changes.
    expect(kept).toBeGreaterThanOrEqual(45);
    expect(kept).toBeLessThan(150);
  });

  /** Opens a shared directory whose first owner has no history limit. */
  async function sharedDirectory(thread: boolean) {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-history-'));
    directories.push(directory);
    const platform = thread ? await sourcePlatform(directory) : undefined;
    const start = async (own: Tuning): Promise<Quorate> => {
      const options = { dataDir: join(directory, 'data'), shared: true, thread, tuning: own, logger };
      const db = await (platform === undefined ? open(options) : openOn(platform, options));
      opened.push(db);
      return db;
    };
    const owner = await start({ autoCompaction: { mode: 'periodic', periodMs: 3_600_000 } });
    await owner.text.putAll(['k/1', 'k/2'].map((key) => [key, '']));
    return { owner, start };
  }

  test.each([false, true])('a scan survives a takeover, with thread: %s', async (thread) => {
    const { owner, start } = await sharedDirectory(thread);
    const db = await start(tuning);
    const scan = db.text.keys('k/', { pageKeys: 1 });
    await scan.next();
    await update(owner, 2);
    await owner.close();
    // Writes wait for the takeover. Several ticks pass, on each of which the new owner could compact.
    for (let tick = 0; tick < 5; tick++) await setTimeout(100, await db.text.put('tick', ''));
    expect([db.isOwner, (await scan.next()).value]).toEqual([true, 'k/2']);
  });

  test('the only process of a directory compacts without waiting for readers', async () => {
    const { owner, start } = await sharedDirectory(false);
    await update(owner, 2);
    await owner.close();
    const db = await start(tuning);
    // A read of an old revision would delay the compaction, but a hash does not.
    const isCompacted = async (): Promise<boolean> => (await db.maintenance.hashKv()).compactRevision > 1;
    await expect.poll(isCompacted, { timeout: 8_000 }).toBe(true);
  });

  test('retains history for a lagging watch, which receives every event', async () => {
    const db = await inMemory(tuning);
    const watch = db.watch('counter/0');
    await watch.created;
    await update(db, 3);
    const revisions: number[] = [];
    for await (const changes of watch) {
      if (changes.kind === 'events') revisions.push(...changes.events.map(({ kv }) => kv!.modRevision));
      if (revisions.length >= 300) break;
    }
    expect(revisions).toEqual(Array.from({ length: 300 }, (_, i) => i + 2));
  });

  test.for([
    { outcome: 'finishes', megabytes: 1.2, expected: 10 },
    {
      outcome: 'fails beyond five times the limit',
      megabytes: 5.2,
      expected: `${compacted} during the listing; to continue at the current revision, repeat the call with after: 'counter/3'`,
    },
  ])('a scan that spends a minute and many writes on each page $outcome', async ({ megabytes, expected }) => {
    const clock = new TestClock();
    const db = await opening({ inMemory: true, tuning, logger, clock });
    await update(db, 0.2);
    const migrate = async (): Promise<number> => {
      let count = 0;
      for await (const page of db.text.pages('counter/', { limit: 4 })) {
        await update(db, megabytes);
        await clock.advance(60_000);
        count += page.size;
      }
      return count;
    };
    expect(await migrate().catch((error: Error) => error.message)).toBe(expected);
    await expect(db.kv.get('counter/0', { revision: 21 })).rejects.toThrow(compacted);
  });

  test('retains history for a paginated read', async () => {
    const db = await inMemory(tuning);
    await update(db, 0.2);
    const { revision } = (await db.maintenance.status()).header!;
    for (let page = 0; page < 10; page++) {
      await db.kv.get(`counter/${page}`, { revision });
      await update(db, 0.4);
    }
    await db.compact();
    await expect(db.kv.get('counter/0', { revision })).rejects.toThrow(compacted);
  });
});

test('compact() succeeds when there is nothing to compact', async () => {
  const db = await inMemory();
  await db.compact();
  await db.text.put('a', '1');
  await db.text.put('a', '2');
  await Promise.all([db.compact(), db.compact()]);
  await db.compact();
  expect(await db.text.get('a')).toBe('2');
  await expect(db.kv.get('a', { revision: 2 })).rejects.toThrow(compacted);
});
