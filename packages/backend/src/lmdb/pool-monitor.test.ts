/** A full thread pool delays commits and is reported, but only a hung disk makes the store count as stalled. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Deferred, noCrashPoints, silentLogger } from '@quorate/base';
import { readAsync } from '@quorate/base/node';
import { fillThreadPool, ManualClock, needs, realClock, settled } from '@quorate/base/testing';
import * as lmdb from 'lmdb';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { buckets } from '../buckets.ts';
import { CommitSchedule } from '../commit-schedule.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { ChangeSet } from '../write-buffer.ts';
import { LmdbEngine } from './lmdb-backend.ts';
import type { LmdbFactoryOptions } from './lmdb-factory.ts';
import { PoolMonitor } from './pool-monitor.ts';

const poolWarning = expect.stringContaining("libuv's thread pool is full");
const stallError = expect.stringContaining("the store's disk is stalled");
const largeValue = Buffer.alloc(10_000, 1);

let directory: string;
let clock: ManualClock;
let warnings: string[];
let errors: string[];
let fatal: string[];
let releasePool: (() => Promise<void>) | undefined;
const logger = {
  ...silentLogger,
  warn: (message: string) => void warnings.push(message),
  error: (message: string) => void errors.push(message),
};

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-pool-'));
  clock = new ManualClock();
  warnings = [];
  errors = [];
  fatal = [];
});
afterEach(async () => {
  await release();
  rmSync(directory, { recursive: true });
});

function fill(): void {
  releasePool = fillThreadPool();
}

async function release(): Promise<void> {
  await releasePool?.();
  releasePool = undefined;
}

/** Opens a store with one large value. Removing that value makes a commit check pages first. */
async function openStore(options: Partial<LmdbFactoryOptions> = {}) {
  const backend = await quietFactory(directory, { clock, logger, ...options }).open('db');
  const schedule = new CommitSchedule({ backend, clock, onFatal: (error) => void fatal.push(String(error)) });
  backend.put(buckets.key, 'large', largeValue);
  await schedule.commitDurably();
  return { backend, schedule };
}

describe('a store on a slow disk', () => {
  /** Starts a running operation, and returns a function that completes it. */
  function start(monitor: PoolMonitor): () => Promise<void> {
    const disk = new Deferred<void>();
    const watched = monitor.watch(disk.promise, () => true);
    return () => {
      disk.resolve();
      return watched;
    };
  }

  test('is stalled only while a single operation has taken a minute', async () => {
    const monitor = new PoolMonitor(clock, logger);
    void monitor.watchUnlimited(new Deferred<void>().promise);
    for (let i = 0; i < 3; i++) {
      const complete = start(monitor);
      await clock.run(59_000);
      await complete();
    }
    expect(errors).toEqual([]);
    const complete = start(monitor);
    await clock.run(60_000);
    expect([monitor.isStalled, errors]).toEqual([true, [stallError]]);
    await complete();
    expect(monitor.isStalled).toBe(false);
  });

  test('does not count a pause of the process', async () => {
    const monitor = new PoolMonitor(clock, logger);
    start(monitor);
    clock.skip(600_000);
    await clock.run(1_000);
    expect([monitor.isStalled, errors]).toEqual([false, []]);
  });
});

describe('a store whose pool is full', needs('mkfifo'), () => {
  test.each([
    ['a commit', 'put'],
    ['the page checks before a commit', 'remove'],
  ] as const)('warns once and is not stalled during %s', async (_, change) => {
    const { backend, schedule } = await openStore();
    fill();
    backend[change](buckets.key, 'large', Buffer.of(2));
    schedule.touched(1);
    const durable = schedule.commitDurably();

    await clock.run(600_000);
    expect({ fatal, warnings, mark: schedule.durableMark }).toEqual({ fatal: [], warnings: [poolWarning], mark: 0 });
    expect([backend.isStalled, errors]).toEqual([false, []]);

    await release();
    expect(await durable).toBe(1);
    await backend.close();
    expect(clock.timerCount).toBe(0);
  });

  test('is not stalled while a defragmentation holds back commits', async () => {
    const installing = new Deferred<void>();
    const hit = (point: string): void => {
      if (point !== 'defragBeforeRename') return;
      fill();
      installing.resolve();
    };
    const { backend, schedule } = await openStore({ crash: { ...noCrashPoints, hit } });
    const defragmented = backend.defragment(realClock);
    await installing.promise;
    backend.put(buckets.key, 'key', Buffer.of(2));
    schedule.touched(1);
    const durable = schedule.commitDurably();

    await clock.run(600_000);
    expect({ fatal, warnings }).toEqual({ fatal: [], warnings: [poolWarning] });
    expect([backend.isStalled, errors]).toEqual([false, []]);

    await release();
    expect(await Promise.all([durable, defragmented])).toEqual([1, expect.objectContaining({ rows: 2 })]);
    await backend.close();
  });

  test('does not warn about a short wait', async () => {
    const { backend, schedule } = await openStore();
    fill();
    backend.put(buckets.key, 'key', Buffer.of(2));
    const durable = schedule.commitDurably();
    await clock.run(3_000);
    await release();
    await durable;
    await backend.close();
    expect(warnings).toEqual([]);
  });

  test('is still stalled if a read on its own I/O threads hangs', async () => {
    const disk = new Deferred<void>();
    const { backend, schedule } = await openStore({ read: (...args) => disk.promise.then(() => readAsync(...args)) });
    fill();
    backend.remove(buckets.key, 'large');
    const durable = schedule.commitDurably();
    await clock.run(60_000);
    await release();
    expect([backend.isStalled, errors]).toEqual([true, [stallError]]);
    disk.resolve();
    await durable;
    expect([backend.isStalled, fatal]).toEqual([false, []]);
    await backend.close();
  });

  test('does not blame the pool while one of its operations is running, as on a hung disk', async () => {
    const monitor = new PoolMonitor(clock, logger);
    const never = new Deferred<void>().promise;
    fill();
    void monitor.watch(never);
    void monitor.watch(never, () => true);
    await clock.run(600_000);
    expect({ isStalled: monitor.isStalled, warnings }).toEqual({ isStalled: true, warnings: [] });
  });

  test('can tell a queued lmdb commit from a running one', async () => {
    const pool = new PoolMonitor(clock, logger);
    const watch = vi.spyOn(pool, 'watch');
    const isRunning = (): boolean => watch.mock.lastCall![1]!();
    const engine = new LmdbEngine(lmdb, {
      path: join(directory, 'db'),
      pool,
      crash: noCrashPoints,
      mapSizeBytes: 2 ** 30,
    });
    onTestFinished(() => engine.close());
    const changes = new ChangeSet();
    for (let i = 0; i < 100; i++) changes.set(buckets.key, `key${i}`, largeValue);

    fill();
    const { durable } = engine.write(changes);
    const beforeQueued = isRunning();
    await settled();
    expect([beforeQueued, isRunning()]).toEqual([false, false]);
    await release();
    await durable;

    // A commit can finish between two polls, so try several.
    let wasRunning = false;
    for (let commits = 0; commits < 1_000 && !wasRunning; commits++) {
      const finished = engine.write(changes).durable.then(() => true);
      while (!(await Promise.race([finished, settled()]))) wasRunning ||= isRunning();
    }
    expect([wasRunning, isRunning()]).toEqual([true, false]);
  });
});
