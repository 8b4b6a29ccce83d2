import { tmpdir } from 'node:os';
import { Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { DiskSpace, spaceProblem } from './disk-space.ts';

const mebibyte = 1024 ** 2;
const gibibyte = 1024 ** 3;
const sizes = { segmentBytes: 16 * mebibyte, storeBytes: gibibyte, storeInUseBytes: gibibyte };

test.each<[string, number, number, string | undefined]>([
  ['half of the disk', 50 * gibibyte, 100 * gibibyte, undefined],
  ['just under 10%', 9 * gibibyte, 100 * gibibyte, 'warn disk space is low: free up space, or writes will fail'],
  ['a small share of a huge disk', 30 * gibibyte, 10_000 * gibibyte, undefined],
  ['less than the WAL reserve', 31 * mebibyte, gibibyte, 'error the disk is almost full: free up space'],
  ['less than the store size', gibibyte, 3 * gibibyte, 'warn not enough disk space for a second copy of the store'],
])('classifies a disk with %s free', (_what, freeBytes, sizeBytes, expected) => {
  const problem = spaceProblem('/data', { freeBytes, sizeBytes }, sizes);
  expect(problem && `${problem.level} ${problem.message}`).toEqual(expected && expect.stringContaining(expected));
  expect(problem?.facts).toEqual(problem && expect.objectContaining({ path: '/data', freeBytes }));
  expect(problem?.facts?.['run']).toBeUndefined();
});

test.each([
  [true, 'exit'],
  [false, 'stop writing'],
])('if exitsWhenFull is %s, warns that the member will %s', (exitsWhenFull, outcome) => {
  const problem = spaceProblem('/data', { freeBytes: 0, sizeBytes: gibibyte }, sizes, undefined, exitsWhenFull);
  expect(problem?.message).toBe(`the disk is almost full: free up space, or this member will ${outcome}`);
});

test.each([
  [3, true],
  [8, false],
])('with %i GiB of 200 free, emits a process warning: %s', (freeGibibytes, isNotice) => {
  const space = { freeBytes: freeGibibytes * gibibyte, sizeBytes: 200 * gibibyte };
  expect(spaceProblem('/data', space, sizes)).toMatchObject({ level: 'warn', isNotice });
});

test('suggests defragmentation when the store is mostly free pages', () => {
  const space = { freeBytes: gibibyte, sizeBytes: 20 * gibibyte };
  const bloated = { ...sizes, storeBytes: 10 * gibibyte, storeInUseBytes: 100 * mebibyte };
  expect(spaceProblem('/data', space, bloated)?.facts).toMatchObject({ free: '5 %', run: 'kvctl defrag' });
});

test("polls the free space of a directory's disk", async () => {
  const clock = new ManualClock();
  const read: string[] = [];
  const meter = { ...silentMeter, gauge: ({ name }: { name: string }) => ({ set: () => void read.push(name) }) };
  const problems = new Problems({ clock, logger: silentLogger });
  const directories = [tmpdir(), tmpdir()];
  const space = new DiskSpace({ clock, meter, problems, directories, sizes: () => sizes });
  await space.start();
  expect(space.freeBytes).toBeGreaterThan(0);
  expect(read).toEqual(['quorate_disk_free_bytes', 'quorate_disk_size_bytes']);
  expect(clock.timerCount).toBe(1);
  space.stop();
  expect(clock.timerCount).toBe(0);
});

test('low disk space reaches an application without a logger, but the lack of space for a copy does not', () => {
  const notices: string[] = [];
  const warn = (message: string): void => void notices.push(message);
  const problems = new Problems({
    clock: { nowMs: () => 0 },
    logger: silentLogger,
    notices: { ...silentLogger, warn },
  });
  const sizes = { segmentBytes: 4 * mebibyte, storeBytes: 700 * mebibyte, storeInUseBytes: 700 * mebibyte };
  for (const free of [300, 50])
    problems.report(`${free}`, spaceProblem('data', { freeBytes: free * mebibyte, sizeBytes: gibibyte }, sizes));
  expect([problems.current.length, notices]).toEqual([2, [expect.stringContaining('disk space is low')]]);
});
