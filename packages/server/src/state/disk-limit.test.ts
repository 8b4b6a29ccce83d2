import { ManualClock } from '@quorate/base/testing';
import { op } from '@quorate/client';
import { DeleteRangeRequest, InternalRaftRequest, RequestOp, TxnRequest } from '@quorate/proto';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { DiskLimit, type DiskLimitOptions } from './disk-limit.ts';

const MiB = 1024 ** 2;
const anyPut = InternalRaftRequest.create();
/** Sizes in MiB. */
let sizes: { free: number; file: number; inUse: number; copy: number };
let keyCount: number;
let hasOpenViews: boolean;
let isCompacting: boolean;
let history: Record<'compactRevision' | 'currentRevision' | 'retainedTombstoneBytes', number>;
let commits: Record<'commitDurably' | 'untilDurable', () => Promise<number>>;
let log: { appliedIndex: number; lastIndex: number };
let retry: { isWaiting: boolean };
let disk: DiskLimit;

beforeEach(() => {
  [sizes, keyCount, hasOpenViews] = [{ free: 1_000, file: 0, inUse: 0, copy: 0 }, 0, false];
  commits = { commitDurably: async () => 0, untilDurable: async () => 0 };
  isCompacting = false;
  history = { compactRevision: 5, currentRevision: 5, retainedTombstoneBytes: 0 };
  retry = { isWaiting: false };
  log = { appliedIndex: 10, lastIndex: 11 };
  const visitSizes = (_key: string, _end: string, visit: (keyBytes: number) => void): void => {
    for (let i = 0; i < keyCount; i++) visit(20);
  };
  const state = () => ({
    backend: {
      sizeBytes: () => sizes.file * MiB,
      sizeInUseBytes: () => sizes.inUse * MiB,
      runningCopy: { sizeBytes: sizes.copy * MiB },
      hasOpenViews,
    },
    commits,
    leases: { leaseOf: (key: string) => (key === 'lock' ? 7n : 0n) },
    store: { ...history, keyCount, isCompacting, read: () => ({ sizes: visitSizes }) },
  });
  disk = new DiskLimit({
    clock: new ManualClock(),
    segmentBytes: 4 * MiB,
    log: () => log,
    retry,
    freeBytes: async () => sizes.free * MiB,
    state: state as unknown as DiskLimitOptions['state'],
  });
});

/** Returns the limit in MiB after the sizes have changed. */
async function limitWith(changes: Partial<typeof sizes>): Promise<number> {
  Object.assign(sizes, changes);
  await disk.measure();
  return disk.budget.limitBytes / MiB;
}

test('the limit stays the same while the file grows, frees pages or is copied', async () => {
  expect([
    await limitWith({}),
    await limitWith({ free: 600, file: 400, inUse: 400 }),
    await limitWith({ inUse: 100 }),
    await limitWith({ free: 550, copy: 50 }),
  ]).toEqual([987, 987, 987, 987]);
});

test('retained tombstones do not block the write that lets a compaction free them, but count after it', async () => {
  await limitWith({ free: 12, file: 988, inUse: 988 });
  expect(disk.admits(anyPut, 300)).toBe(false);
  history.retainedTombstoneBytes = 3 * MiB;
  expect(disk.admits(anyPut, 300)).toBe(true);
  history.currentRevision++;
  expect(disk.admits(anyPut, 300)).toBe(false);
});

test.each([
  ['70% of 1 GB with tiny values', { free: 300, file: 700, inUse: 700 }, 10e6],
  ['70% of 100 MB, with its WAL', { free: 30, file: 54, inUse: 54 }, 500_000],
  ['a small store on 16 MB', { free: 7.5, file: 0.1, inUse: 0.1 }, 100],
  ['a large disk with 1% free', { free: 20_000, file: 1_900, inUse: 1_900 }, 10e6],
  ['a disk of unknown size', { free: Number.POSITIVE_INFINITY, file: 1_900, inUse: 1_900 }, 10e6],
])('admits writes for %s', async (_name, usage, keys) => {
  keyCount = keys;
  await limitWith(usage);
  expect([disk.admits(anyPut, 100_000), disk.isBacklogged]).toEqual([true, false]);
});

test('free pages admit no write once the WAL has no space', async () => {
  await limitWith({ free: 4, file: 900, inUse: 100 });
  expect([disk.admits(anyPut, 300), disk.budget.canCompact]).toEqual([false, true]);
});

test('small writes in flight are no backlog above the limit, so that deletes share commits', async () => {
  await limitWith({ free: 10, file: 990, inUse: 990 });
  disk.reserve(anyPut, 10_000);
  expect([disk.admits(anyPut, 300), disk.isBacklogged]).toEqual([false, false]);
});

test('writes stay in flight until a measurement follows their response', async () => {
  await limitWith({ free: 49, file: 900, inUse: 900 });
  const release = disk.reserve(anyPut, 7 * MiB)!;
  await disk.measure();
  expect(disk.isBacklogged).toBe(true);
  release(false);
  expect(disk.isBacklogged).toBe(true);
  await disk.measure();
  expect(disk.isBacklogged).toBe(false);
});

test.each([
  ['applied', { appliedIndex: 11, lastIndex: 20 }],
  ['overwritten', { appliedIndex: 10, lastIndex: 10 }],
])('a write that timed out stays in flight until its entry is %s', async (_outcome, later) => {
  await limitWith({ free: 49, file: 900, inUse: 900 });
  disk.reserve(anyPut, 7 * MiB)!(true);
  const isBacklogged = async (): Promise<boolean> => {
    disk.check();
    await disk.measure();
    return disk.isBacklogged;
  };
  expect(await isBacklogged()).toBe(true);
  log = later;
  expect(await isBacklogged()).toBe(false);
});

test('free pages stop counting when the file grows despite them, until more are freed', async () => {
  await limitWith({ free: 13, file: 987, inUse: 500 });
  expect(await limitWith({ free: 8, file: 992, inUse: 505 })).toBe(500);
  expect(await limitWith({ inUse: 501 })).toBe(500);
  expect(await limitWith({ inUse: 400 })).toBe(987);
});

test('free pages stop counting as soon as the file enters the working space', async () => {
  await limitWith({ free: 14, file: 75, inUse: 70 });
  await limitWith({ free: 12, file: 77 });
  expect([disk.admits(anyPut, 300), disk.budget.canEstimate]).toEqual([false, false]);
});

test('a large write fits a mostly empty file if the WAL has space for it', async () => {
  await limitWith({ free: 7, file: 85, inUse: 60 });
  expect(disk.admits(anyPut, MiB)).toBe(false);
  await limitWith({ inUse: 1 });
  expect([disk.admits(anyPut, MiB), disk.admits(anyPut, 3 * MiB)]).toEqual([true, false]);
});

test('the pages that a compaction frees count, even if it grows the file', async () => {
  await limitWith({ free: 12, file: 77, inUse: 77 });
  await limitWith({ free: 9, file: 80, inUse: 60 });
  expect(disk.admits(anyPut, 300)).toBe(true);
});

test('a compaction leaves the floor and the next WAL segment free', async () => {
  await limitWith({ free: 9, file: 80, inUse: 80 });
  expect(disk.budget.compactionRowsMax).toBe(16);
});

test.each(['backlog', 'confirmation'])('a %s does not wait for the commit interval', async (cause) => {
  await limitWith({ free: 49, file: 900, inUse: 900 });
  const commit = new Promise<number>(() => {});
  commits.untilDurable = () => commit;
  commits.commitDurably = vi.fn(() => commit);
  disk.reserve(anyPut, 300)!(false);
  disk.check();
  expect(commits.commitDurably).not.toHaveBeenCalled();
  if (cause === 'backlog') disk.reserve(anyPut, 7 * MiB);
  else void disk.measure();
  disk.check();
  expect(commits.commitDurably).toHaveBeenCalledOnce();
});

test('growth under an open view says nothing about the free pages', async () => {
  hasOpenViews = true;
  await limitWith({ free: 13, file: 987, inUse: 500 });
  hasOpenViews = false;
  expect(await limitWith({ free: 8, file: 992 })).toBe(987);
});

test('a full store admits deletes, unless their tombstones would fill the disk', async () => {
  const fields = { key: Buffer.from('a'), rangeEnd: Buffer.from('z'), prevKv: false };
  const nested = TxnRequest.create({ success: [RequestOp.create({ requestDeleteRange: fields })] });
  const admitted = (): boolean[] =>
    [
      { deleteRange: DeleteRangeRequest.create(fields) },
      { txn: TxnRequest.create({ failure: [RequestOp.create({ requestTxn: nested })] }) },
      { txn: TxnRequest.create({ success: [op.delete('key')] }) },
    ].map((request) => disk.admits(InternalRaftRequest.create(request), 0));
  keyCount = 100_000;
  await limitWith({ free: 20, file: 80, inUse: 80 });
  expect([disk.admits(anyPut, 300), ...admitted()]).toEqual([false, true, true, true]);
  keyCount = 300_000;
  expect(admitted()).toEqual([false, false, true]);
});

test('a disk without free space admits only deletes of single keys with a lease, such as the release of a lock', async () => {
  await limitWith({});
  keyCount = 1;
  await limitWith({ free: 0, file: 1, inUse: 1 });
  const admitted = [
    { deleteRange: op.delete('lock').requestDeleteRange },
    { txn: TxnRequest.create({ success: [op.txn({ success: [op.delete('lock')] })], failure: [op.get('key')] }) },
    { deleteRange: op.delete('key').requestDeleteRange },
    { deleteRange: op.delete('lock', { prefix: true }).requestDeleteRange },
    { txn: TxnRequest.create({ success: [op.delete('lock')], failure: [op.txn({ success: [op.delete('key')] })] }) },
  ].map((request) => disk.admits(InternalRaftRequest.create(request), 0));
  expect(admitted).toEqual([true, true, false, false, false]);
});

test('compactions and the WAL shrink with the free space', async () => {
  await limitWith({ free: 17, file: 900, inUse: 900 });
  expect(disk.budget.compactionRowsMax).toBe(256);
  await limitWith({ free: 8 });
  expect([disk.budget.compactionRowsMax, disk.budget.logWindowBytesMax, disk.budget.canCompact]).toEqual([
    16,
    2 * MiB,
    true,
  ]);
  await limitWith({ free: 0 });
  expect(disk.budget.canCompact).toBe(false);
});

test('a large store accepts small writes with tens of MiB free', async () => {
  expect([await limitWith({ free: 36, file: 900, inUse: 900 }), disk.admits(anyPut, 300)]).toEqual([923, true]);
});

test('zero free bytes mean a full disk only after it has reported another value', async () => {
  const admitsWith = async (free: number): Promise<boolean> => {
    await limitWith({ free });
    return disk.admits(anyPut, 300);
  };
  const admitted = [];
  for (const free of [0, 0, 100, 0, 0]) admitted.push(await admitsWith(free));
  expect(admitted).toEqual([true, true, true, false, false]);
});

describe('the expiry of a lease', () => {
  const keys = (count: number) => ({ keyCount: count, keyBytes: 20 * count });
  /** Returns whether a lock's lease, one of 1,000 keys and one of a million have to wait. */
  const delayed = (): boolean[] => [1, 1_000, 1e6].map((count) => disk.delaysExpiry(keys(count), 500));

  test('waits behind tombstones in flight that use up the budget, except for a lock', async () => {
    await limitWith({ free: 13, file: 80, inUse: 80 });
    expect(delayed()).toEqual([false, false, false]);
    const release = disk.reserveExpiry(keys(60_000))!;
    expect(delayed()).toEqual([false, true, true]);
    release(false);
    await disk.measure();
    expect(delayed()).toEqual([false, false, false]);
  });

  test('waits for a running compaction only if it does not fit', async () => {
    isCompacting = true;
    await limitWith({ free: 13, file: 80, inUse: 80 });
    expect(delayed()).toEqual([false, false, true]);
    await limitWith({ free: 9 });
    expect(delayed()).toEqual([false, true, true]);
  });

  test('is not starved by a steady flow of small writes', async () => {
    await limitWith({ free: 40, file: 80, inUse: 80 });
    disk.reserve(anyPut, 10_000);
    expect(delayed()).toEqual([false, false, false]);
  });

  test('is neither counted nor delayed on a large disk', async () => {
    isCompacting = true;
    await limitWith({ file: 80, inUse: 80 });
    expect([disk.reserveExpiry(keys(1e6)), ...delayed()]).toEqual([undefined, false, false, false]);
  });
});

test('delays every expiry while a write waits for space', async () => {
  await limitWith({});
  const delays = [false, true].map((isWaiting) => {
    retry.isWaiting = isWaiting;
    return disk.delaysExpiry({ keyCount: 0, keyBytes: 0 }, 500);
  });
  expect(delays).toEqual([false, true]);
});

test('a rejected delete advises freeing disk space too, because even one key may not fit', async () => {
  await limitWith({ free: 0 });
  expect(disk.reject(0).message).toContain('delete fewer keys at a time and compact, or free up disk space');
});
