/** Tests defragmentation of both store types during concurrent writes, reads and closing. */
import { existsSync, readdirSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CrashPoints, noCrashPoints, SeededRandom, StorageError, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Backend, BackendFactory } from './backend.ts';
import { buckets } from './buckets.ts';
import { DefragmentError } from './defragmenter.ts';
import { formatBucket, formatKey, requireMinimumVersion } from './format.ts';
import { LmdbEngine } from './lmdb/lmdb-backend.ts';
import { lmdbBackendFactory } from './lmdb/lmdb-factory.ts';
import { MemoryBackendFactory } from './memory/memory-backend.ts';
import { batchIn, faultIn, stageBatch } from './testing/batches.ts';
import { HurriedClock } from './testing/hurried-clock.ts';
import { quietFactory } from './testing/quiet-factory.ts';
import { copyReserveBytesMin, ViewCanceledError } from './view-limit.ts';

const directories: string[] = [];
afterEach(async () => {
  for (const directory of directories.splice(0)) await rm(directory, { recursive: true, force: true });
});

async function newDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-defrag-'));
  directories.push(directory);
  return directory;
}

function onDisk(directory: string, crash: CrashPoints = noCrashPoints): BackendFactory {
  const clock = new ManualClock();
  return lmdbBackendFactory({ directory, clock, logger: silentLogger, meter: silentMeter, crash });
}

/** Crash points that always throw at `place`. */
function failingAt(place: string): CrashPoints {
  return {
    hit: (name) => {
      if (name === place) throw new StorageError('backend', 'write', 'no space left', {});
    },
  };
}

/** Writes many rows and deletes 90% of them. */
async function fragment(backend: Backend): Promise<void> {
  const key = (i: number): string => String(i).padStart(6, '0');
  for (let i = 0; i < 5_000; i++) backend.put(buckets.key, key(i), Buffer.alloc(500, i));
  await backend.commit().done;
  for (let i = 0; i < 5_000; i++) if (i % 10 !== 0) backend.remove(buckets.key, key(i));
  await backend.commit().done;
}

describe.each([
  ['on disk', async (crash?: CrashPoints) => onDisk(await newDirectory(), crash)],
  ['in memory', async (crash?: CrashPoints) => new MemoryBackendFactory(crash === undefined ? {} : { crash })],
] as const)('a store %s', { timeout: 60_000 }, (_kind, makeFactory) => {
  test('is smaller after defragmentation, keeps its rows and can be reopened', async () => {
    const factory = await makeFactory();
    const backend = await factory.open('db');
    await fragment(backend);
    const rows = backend.range(buckets.key, { from: '' });
    const before = backend.sizeBytes();
    const done = await backend.defragment(new HurriedClock());
    expect(backend.sizeBytes()).toBeLessThan(before / 5);
    expect(done).toMatchObject({ sizeBytesBefore: before, sizeBytes: backend.sizeBytes() });
    expect(backend.sizeInUseBytes()).toBeLessThanOrEqual(backend.sizeBytes());
    expect(backend.range(buckets.key, { from: '' })).toEqual(rows);
    await backend.close();
    const again = await factory.open('db');
    expect(again.range(buckets.key, { from: '' })).toEqual(rows);
    await again.close();
  });

  test.each([
    ['is copied without pauses while it is idle', 0],
    ['is copied with pauses while it has staged changes', 1],
  ])('%s', async (_name, stagedCount) => {
    const backend = await (await makeFactory()).open('db');
    for (let i = 0; i < 3_000; i++) backend.put(buckets.key, String(i), Buffer.alloc(10));
    await backend.commit().durable;
    if (stagedCount > 0) backend.put(buckets.key, 'staged', Buffer.alloc(10));
    const clock = new HurriedClock();
    const after = vi.spyOn(clock, 'after');
    await backend.defragment(clock);
    // There are two batches, and the last one is never followed by a pause.
    expect(after).toHaveBeenCalledTimes(stagedCount);
    await backend.close();
  });

  test('keeps its minimum version marker after defragmentation', async () => {
    const backend = await (await makeFactory()).open('db');
    requireMinimumVersion(backend, '9.9.9');
    await backend.commit().durable;
    expect(await backend.defragment(new HurriedClock())).toMatchObject({ rows: 1 });
    const defragmentation = backend.defragment(new HurriedClock());
    requireMinimumVersion(backend, '10.0.0');
    await backend.commit().durable;
    expect(await defragmentation).toMatchObject({ rows: 1 });
    expect(String(backend.get(formatBucket, formatKey))).toContain('10.0.0');
    await backend.close();
  });

  test('loses no concurrent commit across repeated defragmentations', async () => {
    const random = new SeededRandom(7);
    const factory = await makeFactory();
    let backend = await factory.open('db');
    let batch = 0;
    for (let round = 0; round < 6; round++) {
      let isOver = false;
      const defragmentation = backend.defragment(new HurriedClock()).finally(() => {
        isOver = true;
      });
      do {
        stageBatch(backend, ++batch);
        const { done } = backend.commit();
        if (random.below(3) > 0) await done;
        for (let turns = random.below(4); turns > 0; turns--) await new Promise((resolve) => setImmediate(resolve));
      } while (!isOver);
      expect(await defragmentation).toBeDefined();
      expect(faultIn(backend, batch)).toBeUndefined();
      if (round % 2 === 0) continue;
      await backend.close();
      backend = await factory.open('db');
      expect([batchIn(backend), faultIn(backend, batch)]).toEqual([batch, undefined]);
    }
    await backend.close();
  });

  test('keeps the old file readable for open views, and closes it with the last one', async () => {
    const backend = await (await makeFactory()).open('db');
    await fragment(backend);
    const rows = backend.range(buckets.key, { from: '' });
    const views = [await backend.openView(), await backend.openView()];
    await backend.defragment(new HurriedClock());
    backend.remove(buckets.key, rows[0]!.key);
    await backend.commit().done;
    for (const view of views) expect(view.range(buckets.key, { from: '' })).toEqual(rows);
    const later = await backend.openView();
    views[0]!.close();
    expect(views[1]!.range(buckets.key, { from: '', limit: 1 })).toEqual(rows.slice(0, 1));
    expect(later.range(buckets.key, { from: '', limit: 1 })).toEqual(rows.slice(1, 2));
    await backend.close();
  });

  test('cancels defragmentation on close and leaves no extra file', async () => {
    const factory = await makeFactory();
    const backend = await factory.open('db');
    await fragment(backend);
    const defragmentation = backend.defragment(new HurriedClock());
    backend.put(buckets.key, 'last', Buffer.of(1));
    await backend.close();
    expect(await defragmentation).toBeUndefined();
    expect(await factory.exists('db.defrag')).toBe(false);
    const again = await factory.open('db');
    expect(again.get(buckets.key, 'last')).toEqual(Buffer.of(1));
    await again.close();
  });

  test('shares one defragmentation among concurrent callers', async () => {
    const backend = await (await makeFactory()).open('db');
    await fragment(backend);
    const [one, other] = await Promise.all([
      backend.defragment(new HurriedClock()),
      backend.defragment(new HurriedClock()),
    ]);
    expect(other).toBe(one);
    await backend.close();
  });

  test('keeps working when the copy fails', async () => {
    const factory = await makeFactory(failingAt('defragAfterCopy'));
    const backend = await factory.open('db');
    stageBatch(backend, 1);
    await expect(backend.defragment(new HurriedClock())).rejects.toThrow(DefragmentError);
    expect(await factory.exists('db.defrag')).toBe(false);
    stageBatch(backend, 2);
    await backend.commit().durable;
    expect(faultIn(backend, 2)).toBeUndefined();
    await backend.close();
  });

  test.each(['defragBeforeRename', 'defragAfterRename'])(
    'rejects further commits when the swap fails at %s',
    async (place) => {
      const backend = await (await makeFactory(failingAt(place))).open('db');
      stageBatch(backend, 1);
      await backend.commit().done;
      await expect(backend.defragment(new HurriedClock())).rejects.toThrow('no space left');
      stageBatch(backend, 2);
      await expect(backend.commit().done).rejects.toThrow('no space left');
    },
  );
});

test('has closed the replaced store when a defragmentation resolves', async () => {
  const backend = await onDisk(await newDirectory()).open('db');
  const close = vi.spyOn(LmdbEngine.prototype, 'close');
  onTestFinished(() => close.mockRestore());
  await backend.defragment(new HurriedClock());
  expect(close.mock.settledResults).toMatchObject([{ type: 'fulfilled' }]);
  await backend.close();
});

test('abandons the copy before it fills the disk, and the store keeps working', async () => {
  const mebibyte = 1024 * 1024;
  const free = [100 * mebibyte, 60 * mebibyte, 31 * mebibyte];
  const freeBytes = (): Promise<number> => Promise.resolve(free.shift()!);
  const directory = await newDirectory();
  const options = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const backend = await lmdbBackendFactory({ ...options, directory, freeBytes }).open('db');
  await fragment(backend);
  for (let i = 0; i < 5_000; i++) backend.put(buckets.key, `more ${i}`, Buffer.alloc(500));
  await backend.commit().done;
  await expect(backend.defragment(new HurriedClock())).rejects.toThrow(DefragmentError);
  expect([free, readdirSync(directory).sort()]).toEqual([[], ['db', 'db-lock']]);
  backend.put(buckets.key, 'last', Buffer.of(1));
  await backend.commit().durable;
  await backend.close();
});

test('abandons the copy if the writes that remain for its last step fill the disk', async () => {
  let free = 1024 ** 3;
  const crash: CrashPoints = {
    hit: (name) => {
      if (name !== 'defragAfterCopy') return;
      backend.put(buckets.key, 'burst', Buffer.alloc(1024 ** 2));
      void backend.commit();
      free = 1024 ** 2;
    },
  };
  const directory = await newDirectory();
  const options = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash };
  const backend = await lmdbBackendFactory({ ...options, directory, freeBytes: async () => free }).open('db');
  await fragment(backend);
  await expect(backend.defragment(new HurriedClock())).rejects.toThrow('not enough disk space');
  expect(readdirSync(directory).sort()).toEqual(['db', 'db-lock']);
  expect(backend.get(buckets.key, 'burst')).toHaveLength(1024 ** 2);
  await backend.close();
});

test("leaves the caller's reserve if a small store grows during the copy", async () => {
  const crash: CrashPoints = {
    hit: (name) => {
      if (name !== 'defragAfterCopy') return;
      backend.put(buckets.key, 'burst', Buffer.alloc(4 * 1024 ** 2));
      void backend.commit();
    },
  };
  const freeBytes = async (): Promise<number> => 2 * 1024 ** 2;
  const backend = await quietFactory(await newDirectory(), { crash, freeBytes }).open('db');
  const run = backend.defragment(new HurriedClock(), 'background', { reserveBytes: 13 * 1024 ** 2 });
  await expect(run).rejects.toThrow('not enough disk space');
  await backend.close();
});

test('opening a store removes files left by a crash', async () => {
  const directory = await newDirectory();
  const factory = onDisk(directory);
  await (await factory.open('db.defrag')).close();
  expect(existsSync(join(directory, 'db.defrag'))).toBe(true);
  await (await factory.open('db')).close();
  expect(readdirSync(directory).filter((name) => name.includes('defrag'))).toEqual([]);
});

describe('a background defragmentation', () => {
  const gibibyte = 1024 ** 3;

  test('does not fail a foreground one when it gives way', async () => {
    const crash: CrashPoints = {
      hit: (name) => void (name === 'defragBeforeCopy' && queueMicrotask(() => backend.runningCopy.giveWay('needed'))),
    };
    const backend = await new MemoryBackendFactory({ crash }).open('db');
    await fragment(backend);
    const clock = new HurriedClock();
    const outcomes = await Promise.allSettled([backend.defragment(clock, 'background'), backend.defragment(clock)]);
    expect(outcomes).toMatchObject([{ reason: expect.any(DefragmentError) }, { value: { rows: 500 } }]);
  });

  test.each([
    { when: 'at its start', beforeMiB: 70, duringMiB: 1024 },
    { when: 'during the copy', beforeMiB: 1024, duringMiB: 34 },
  ])('leaves more disk space for writes than a foreground one, $when', async ({ beforeMiB, duringMiB }) => {
    const directory = await newDirectory();
    const freeBytes = async (): Promise<number> =>
      (existsSync(join(directory, 'db.defrag')) ? duringMiB : beforeMiB) * 1024 ** 2;
    const backend = await quietFactory(directory, { freeBytes }).open('db');
    backend.put(buckets.key, 'large', Buffer.alloc(4 * 1024 ** 2));
    await backend.commit().done;
    await expect(backend.defragment(new HurriedClock(), 'background')).rejects.toThrow('not enough disk space');
    expect((await backend.defragment(new HurriedClock()))?.sizeBytes).toBeGreaterThan(4 * 1024 ** 2);
    await backend.close();
  });

  test("needs no space for the gaps, and only the caller's reserve unless a view is open", async () => {
    const freeBytes = async (): Promise<number> => 4 * 1024 ** 2;
    const backend = await quietFactory(await newDirectory(), { freeBytes }).open('db');
    backend.put(buckets.key, 'large', Buffer.alloc(4 * 1024 ** 2));
    await backend.commit().done;
    const space = { gapBytes: 2 * 1024 ** 2, reserveBytes: 1024 ** 2 };
    const run = (given: typeof space): Promise<unknown> => backend.defragment(new HurriedClock(), 'background', given);
    await expect(run({ ...space, gapBytes: 0 })).rejects.toThrow('not enough disk space');
    const view = await backend.openView();
    await expect(run(space)).rejects.toThrow('not enough disk space');
    view.close();
    await expect(run(space)).resolves.toMatchObject({ rows: expect.any(Number) });
    await backend.close();
  });

  test('gives its disk space to a view that would be canceled', async () => {
    const directory = await newDirectory();
    const hasCopy = (): boolean => existsSync(join(directory, 'db.defrag'));
    const freeBytes = async (): Promise<number> => (hasCopy() ? 1.25 * copyReserveBytesMin : gibibyte);
    const backend = await quietFactory(directory, { freeBytes }).open('db');
    await fragment(backend);
    const view = await backend.openView();
    backend.put(buckets.key, 'large', Buffer.alloc(1.25 * copyReserveBytesMin));
    await backend.commit().done;
    backend.put(buckets.key, 'large', Buffer.alloc(4_000_000));
    await backend.commit().done;
    const clock = new ManualClock();
    let outcome: unknown;
    backend.defragment(clock, 'background').catch((error: unknown) => (outcome = error));
    await expect.poll(() => backend.runningCopy.sizeBytes).toBeGreaterThan(0);

    backend.put(buckets.key, 'large', Buffer.alloc(4_000_000));
    await backend.commit().done;
    const advanced = (): string => {
      clock.advance(1_000);
      return String(outcome);
    };

    await expect.poll(advanced, { interval: 1, timeout: 30_000 }).toContain('needs the remaining disk space');
    expect([hasCopy(), view.range(buckets.key, { from: '', to: 'a' }).length]).toEqual([false, 500]);
    await backend.close();
  }, 60_000);

  test('leaves the replaced file to a view, until the disk is almost full', async () => {
    let freeBytes = gibibyte;
    const backend = await quietFactory(await newDirectory(), { freeBytes: async () => freeBytes }).open('db');
    await fragment(backend);
    const view = await backend.openView();
    await backend.defragment(new HurriedClock(), 'background');
    const readWith = async (bytes: number): Promise<unknown> => {
      freeBytes = bytes;
      for (const key of ['a', 'b']) {
        backend.put(buckets.key, key, Buffer.of(1));
        await backend.commit().done;
      }
      return view.range(buckets.key, { from: '' });
    };
    expect(await readWith(copyReserveBytesMin)).toHaveLength(500);
    await expect(readWith(copyReserveBytesMin - 1)).rejects.toThrow(ViewCanceledError);
    await backend.close();
  });
});
