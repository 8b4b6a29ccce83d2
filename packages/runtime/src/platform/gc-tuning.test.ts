import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import {
  averagedChecks,
  busyBytesPerCheck,
  earlyIntervalChecks,
  GcTuner,
  type HeapSample,
  heapFlags,
  idleChecks,
  nodeHeap,
} from './gc-tuning.ts';

const megabyte = 1024 * 1024;

/** Returns a function that changes the heap, runs checks and returns what the tuner did. */
function tuned(limitBytes?: number) {
  const [usedBytes, externalBytes, committedBytes] = [20 * megabyte, 10 * megabyte, 30 * megabyte];
  let sample: HeapSample = {
    usedBytes,
    externalBytes,
    committedBytes,
    semiSpaceBytes: megabyte,
    youngBytes: 0,
    fullCollections: 0,
    isIdle: false,
  };
  const actions: string[] = [];
  const heap = {
    sample: () => sample,
    setFlags: (flags: readonly string[]) => void actions.push(...flags),
    collect: (shrink: boolean) => void actions.push(shrink ? 'shrink' : 'collect'),
  };
  const flags = {
    small: ['small'],
    large: ['large'],
    growing: ['growing'],
    capped: ['capped'],
    early: ['early'],
    atLimit: ['atLimit'],
  };
  const tuner = new GcTuner(heap, flags, limitBytes);
  const check = (change: Partial<HeapSample>, count = 1): string[] => {
    sample = { ...sample, ...change };
    for (let i = 0; i < count; i++) tuner.check();
    return actions.splice(0);
  };
  expect(check({})).toEqual(['small']);
  return check;
}

test('raises the growth limit of a small heap and restores the default for a large one', () => {
  const check = tuned();
  expect(check({ usedBytes: 255 * megabyte })).toEqual([]);
  expect(check({ usedBytes: 256 * megabyte }, 2)).toEqual(['large']);
  expect(check({ usedBytes: 60 * megabyte })).toEqual(['small']);
});

test('caps the young generation, and lets it grow again after V8 has shrunk it', () => {
  const check = tuned();
  expect(check({ semiSpaceBytes: 4 * megabyte })).toEqual([]);
  expect(check({ semiSpaceBytes: 7.9 * megabyte }, 2)).toEqual(['capped']);
  expect(check({ semiSpaceBytes: megabyte })).toEqual(['growing']);
});

test.each([
  { share: 1.2, checks: 3 * averagedChecks, limitBytes: undefined, actions: ['growing'] },
  { share: 0.9, checks: 10 * averagedChecks, limitBytes: undefined, actions: [] },
  { share: 3, checks: averagedChecks / 4, limitBytes: undefined, actions: [] },
  { share: 1.2, checks: 3 * averagedChecks, limitBytes: 256 * megabyte, actions: [] },
])(
  'lifts the cap only for sustained allocation and with enough memory: %o',
  ({ share, checks, limitBytes, actions }) => {
    const check = tuned(limitBytes);
    const semiSpaceBytes = 8 * megabyte;
    const allocate = (_: unknown, i: number) => check({ youngBytes: (i * share * busyBytesPerCheck) % semiSpaceBytes });
    expect(check({ semiSpaceBytes })).toEqual(['capped']);

    expect(Array.from({ length: checks }, allocate).flat()).toEqual(actions);

    expect(check({}, averagedChecks)).toEqual(actions.map(() => 'capped'));
  },
);

test('starts a full collection early after 8 MiB of growth, at most once per interval', () => {
  const check = tuned();
  expect(check({ externalBytes: 18 * megabyte }, 2 * earlyIntervalChecks)).toEqual([]);
  expect(check({ usedBytes: 21 * megabyte }, 2)).toEqual(['early']);
  expect(check({ fullCollections: 1 })).toEqual(['atLimit']);
  expect(check({ externalBytes: 40 * megabyte }, earlyIntervalChecks - 2)).toEqual([]);
  expect(check({})).toEqual(['early']);
});

test('starts no early collection while V8 collects often, for young objects, or of a large heap', () => {
  const check = tuned();
  for (let fullCollections = 1; fullCollections <= 3; fullCollections++) {
    expect(check({ fullCollections, externalBytes: 10 * megabyte })).toEqual([]);
    expect(check({ externalBytes: 70 * megabyte }, earlyIntervalChecks / 2)).toEqual([]);
  }
  expect(tuned()({ usedBytes: 40 * megabyte, youngBytes: 20 * megabyte }, 2 * earlyIntervalChecks)).toEqual([]);
  expect(tuned()({ usedBytes: 100 * megabyte }, 2 * earlyIntervalChecks)).toEqual([]);
});

test('starts no early collection until a busy process has calmed down', () => {
  const check = tuned();
  const allocate = (_: unknown, i: number) =>
    check({ semiSpaceBytes: 4 * megabyte, youngBytes: (i % 2) * 2 * megabyte, externalBytes: 40 * megabyte });
  expect(Array.from({ length: 2 * earlyIntervalChecks }, allocate).flat()).toEqual([]);
  expect(check({}, averagedChecks)).toEqual(['early']);
});

test('counts every full collection on this Node.js version', async () => {
  const heap = nodeHeap();
  for (let round = 0; round < 3; round++) {
    const before = heap.sample().fullCollections;
    heap.collect(false);
    await expect.poll(() => heap.sample().fullCollections, { interval: 1, timeout: 10_000 }).toBeGreaterThan(before);
  }
});

test('collects garbage at 1/16 of the memory limit, but not repeatedly for live data', () => {
  expect(tuned()({ externalBytes: 1_000 * megabyte })).toEqual([]);
  const check = tuned(256 * megabyte);
  expect(check({ externalBytes: 26 * megabyte })).toEqual([]);
  expect(check({ externalBytes: 27 * megabyte }, 3)).toEqual(['collect']);
});

test('returns memory once after a load has ended', () => {
  const check = tuned();
  expect(check({ isIdle: true }, 2 * idleChecks)).toEqual([]);
  expect(check({ isIdle: false, committedBytes: 80 * megabyte }, 2 * idleChecks)).toEqual([]);
  expect(check({ isIdle: true }, idleChecks - 1)).toEqual([]);
  expect(check({}, 3 * idleChecks)).toEqual(['shrink']);
});

test('never forces a collection of a large heap', () => {
  const check = tuned(256 * megabyte);
  expect(check({ usedBytes: 200 * megabyte, committedBytes: 220 * megabyte, isIdle: true }, idleChecks)).toEqual([]);
});

test.each([false, true])(
  'a forced collection frees old objects on this Node.js version (shrink: %s)',
  async (shrink) => {
    const heap = nodeHeap();
    const holder: { object?: object } = { object: {} };
    const weak = new WeakRef(holder.object!);
    // Two collections promote the object to the old generation.
    heap.collect(shrink);
    heap.collect(shrink);
    delete holder.object;
    await new Promise((resolve) => setImmediate(resolve));
    heap.collect(shrink);
    expect(weak.deref()).toBeUndefined();
  },
);

test.each(['12.9.202.28-node.14', '14.1.146.11-node.13', '15.0.1'])(
  'sets no flags on the untested V8 %s',
  (version) => {
    expect(Object.values(heapFlags(version)).flat()).toEqual([]);
    expect(heapFlags('13.6.233.17-node.66').capped).toEqual(['--semi-space-growth-factor=1']);
  },
);

test('this Node.js version recognizes every V8 flag that kvd sets', () => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  for (const flag of Object.values(heapFlags(process.versions.v8)).flat()) {
    expect(known).toContain(`\n  --${flag.replace(/^--(?:no-)?|=.*/g, '')} `);
  }
});
