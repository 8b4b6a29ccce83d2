import { Deferred, noCrashPoints, StorageError } from '@quorate/base';
import { ManualClock, settled } from '@quorate/base/testing';
import { beforeEach, describe, expect, test } from 'vitest';
import type { Backend } from './backend.ts';
import { buckets } from './buckets.ts';
import { CommitSchedule } from './commit-schedule.ts';
import { MemoryBackendFactory } from './memory/memory-backend.ts';

let clock: ManualClock;
let backend: Backend;
let schedule: CommitSchedule;
let fatal: unknown[];
/** Flushes that the test completes manually. */
let flushes: (() => void)[];
let holdFlushes: boolean;
let commitCount: number;

beforeEach(async () => {
  clock = new ManualClock();
  fatal = [];
  flushes = [];
  holdFlushes = false;
  commitCount = 0;
  const factory = new MemoryBackendFactory({
    schedule: (step, run) => {
      if (step === 'commit') commitCount++;
      if (step === 'flush' && holdFlushes) flushes.push(run);
      else clock.after(1, run);
    },
  });
  backend = await factory.open('db');
  schedule = new CommitSchedule({
    backend,
    clock,
    intervalMs: 100,
    opsMax: 50,
    durableMark: 7,
    onFatal: (error) => void fatal.push(error),
  });
});

function touch(mark: number, rowCount = 1): void {
  for (let i = 0; i < rowCount; i++) backend.put(buckets.key, `${mark}/${i}`, Buffer.of(1));
  schedule.touched(mark);
}

describe('the commit schedule', () => {
  test('commits one interval after the first change, and then advances the durable mark', async () => {
    expect(schedule.durableMark).toBe(7);
    touch(8);
    await clock.run(60);
    touch(9);
    await clock.run(39);
    expect([commitCount, backend.stagedCount, schedule.durableMark]).toEqual([0, 2, 7]);
    await clock.run(3);
    expect([commitCount, backend.stagedCount, schedule.durableMark]).toEqual([1, 0, 9]);
  });

  test('with a lower size limit, commits at that size and is behind at four times as much', async () => {
    schedule = new CommitSchedule({
      backend,
      clock,
      bytesMax: () => 1_000,
      onFatal: (error) => void fatal.push(error),
    });
    holdFlushes = true;
    const isBehind: boolean[] = [];
    for (let mark = 1; mark <= 6; mark++) {
      backend.put(buckets.key, String(mark), Buffer.alloc(1_000));
      schedule.touched(mark);
      isBehind.push(schedule.isBehind);
      await clock.run(2);
    }
    expect([commitCount, isBehind[2], isBehind[5]]).toEqual([1, false, true]);
  });

  test('with a lower size limit, is behind until a commit of many rows has finished', async () => {
    const onFatal = (error: unknown): void => void fatal.push(error);
    schedule = new CommitSchedule({ backend, clock, opsMax: 50, bytesMax: () => 1_000, onFatal });
    touch(1, 70);
    expect([backend.stagedCount, schedule.isBehind]).toEqual([0, true]);
    await clock.run(3);
    expect([schedule.durableMark, schedule.isBehind]).toEqual([1, false]);
  });

  test('commits immediately when the batch limit is reached', async () => {
    touch(8, 49);
    await clock.run(1);
    expect(commitCount).toBe(0);
    touch(9, 1);
    expect(commitCount).toBe(1);
    await clock.run(2);
    expect(schedule.durableMark).toBe(9);
  });

  test('commits large values early, but first waits as long as the last commit took', async () => {
    const mebibyte = 1024 * 1024;
    const stage = (mark: number, sizeBytes: number): void => {
      backend.put(buckets.key, `${mark}`, Buffer.alloc(sizeBytes));
      schedule.touched(mark);
    };
    holdFlushes = true;
    stage(8, mebibyte);
    expect(commitCount).toBe(0);
    stage(9, mebibyte);
    expect(commitCount).toBe(1);
    await clock.run(20);
    flushes.shift()!();
    await settled();
    stage(10, 2 * mebibyte);
    await clock.run(19);
    stage(11, 1);
    expect(commitCount).toBe(1);
    await clock.run(1);
    stage(12, 1);
    expect(commitCount).toBe(2);
  });

  test('commits immediately when staged changes use too much memory', async () => {
    const mebibyte = 1024 * 1024;
    holdFlushes = true;
    touch(8, 50);
    await clock.run(20);
    flushes.shift()!();
    await settled();
    backend.put(buckets.key, 'a', Buffer.alloc(31 * mebibyte));
    schedule.touched(9);
    expect(commitCount).toBe(1);
    backend.put(buckets.key, 'b', Buffer.alloc(mebibyte));
    schedule.touched(10);
    expect(commitCount).toBe(2);
  });

  test('sets no timer while idle', async () => {
    schedule.touched(8);
    expect(clock.timerCount).toBe(0);
    touch(9);
    await clock.run(1_000);
    expect([commitCount, clock.timerCount]).toEqual([1, 0]);
  });

  test('never overlaps commits, and follows up with changes staged in the meantime', async () => {
    holdFlushes = true;
    touch(8, 50);
    await clock.run(10);
    touch(9, 60);
    touch(10, 1);
    await clock.run(500);
    expect([commitCount, schedule.durableMark]).toEqual([1, 7]);
    flushes.shift()!();
    await clock.run(10);
    expect([commitCount, schedule.durableMark]).toEqual([2, 8]);
    flushes.shift()!();
    await settled();
    expect(schedule.durableMark).toBe(10);
  });

  test('waits a full interval for a few changes staged during a commit', async () => {
    holdFlushes = true;
    touch(8, 50);
    await clock.run(10);
    touch(9);
    flushes.shift()!();
    await clock.run(99);
    expect(commitCount).toBe(1);
    await clock.run(2);
    expect(commitCount).toBe(2);
  });

  test('a mark becomes durable only with a commit that started after it', async () => {
    holdFlushes = true;
    touch(8, 50);
    touch(9);
    await clock.run(1);
    flushes.shift()!();
    await settled();
    expect(schedule.durableMark).toBe(8);
  });

  test('an explicit commit includes everything staged, even while another is running', async () => {
    holdFlushes = true;
    touch(8);
    const first = schedule.commitDurably();
    touch(9);
    const second = schedule.commitDurably();
    const third = schedule.commitDurably();
    await clock.run(5);
    flushes.shift()!();
    expect(await first).toBe(8);
    await clock.run(5);
    flushes.shift()!();
    expect([await second, await third, commitCount]).toEqual([9, 9, 2]);
    holdFlushes = false;
    await clock.run(500);
    expect([commitCount, await schedule.commitDurably()]).toEqual([2, 9]);
  });

  test('untilDurable waits for as many scheduled commits as it needs', async () => {
    const marks: (number | undefined)[] = [];
    const wait = (): void => void schedule.untilDurable().then((mark) => marks.push(mark));
    holdFlushes = true;
    touch(8, 50);
    touch(9);
    wait();
    await clock.run(1);
    flushes.shift()!();
    await clock.run(99);
    expect([commitCount, marks]).toEqual([1, []]);
    await clock.run(2);
    flushes.shift()!();
    await settled();
    expect([commitCount, marks]).toEqual([2, [9]]);
    wait();
    await clock.run(500);
    expect([commitCount, marks]).toEqual([2, [9, 9]]);
  });

  test('closing resolves pending untilDurable calls', async () => {
    touch(8);
    const mark = schedule.untilDurable();
    await schedule.close();
    expect([await mark, commitCount]).toEqual([undefined, 0]);
  });

  test('reports a failed commit as fatal once, and stops committing', async () => {
    const commit = new Deferred<void>();
    const failing: Backend = Object.create(backend, {
      commit: { value: () => ({ done: commit.promise, durable: commit.promise }) },
      onWriteFailure: { value: () => {} },
      stagedCount: { value: 50 },
      stagedBytes: { value: 50 },
    });
    schedule = new CommitSchedule({ backend: failing, clock, onFatal: (error) => void fatal.push(error), opsMax: 50 });
    schedule.touched(8);
    const onDemand = schedule.commitDurably();
    commit.reject(new StorageError('backend', 'write', 'no space'));
    await expect(onDemand).rejects.toThrow('no space');
    schedule.touched(9);
    await clock.run(100_000);
    expect(fatal).toHaveLength(1);
    expect(schedule.durableMark).toBe(0);
    await expect(schedule.commitDurably()).rejects.toThrow('no space');
    await schedule.close();
  });

  test("reports another caller's failed commit as fatal, although nothing is left to commit", async () => {
    const failure = new StorageError('backend', 'write', 'no space');
    const crash = {
      ...noCrashPoints,
      hit(): void {
        throw failure;
      },
    };
    backend = await new MemoryBackendFactory({ crash }).open('db');
    schedule = new CommitSchedule({ backend, clock, onFatal: (error) => void fatal.push(error) });
    backend.put(buckets.key, 'key', Buffer.of(1));
    await expect(backend.openView()).rejects.toBe(failure);
    expect(fatal).toEqual([failure]);
  });

  test('outlasts a commit of any duration', async () => {
    holdFlushes = true;
    touch(8, 50);
    await clock.run(3_600_000);
    expect([fatal, schedule.durableMark]).toEqual([[], 7]);
    flushes.shift()!();
    await clock.run(1);
    expect([fatal, schedule.durableMark]).toEqual([[], 8]);
  });

  test('closing waits for the running commit, leaves the rest staged, and cancels all timers', async () => {
    touch(8);
    void schedule.commitDurably();
    touch(9);
    const closed = schedule.close();
    await clock.run(5);
    await closed;
    expect([commitCount, schedule.durableMark, backend.stagedCount, clock.timerCount]).toEqual([1, 8, 1, 0]);
    touch(10, 100);
    await clock.run(1_000);
    expect([commitCount, clock.timerCount]).toEqual([1, 0]);
  });
});
