import { Deferred, MemoryDisk, noCrashPoints, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ConfState, Entry } from '@quorate/proto';
import { MemoryStorage } from '@quorate/raft';
import type { Wal } from '@quorate/wal';
import { expect, test } from 'vitest';
import { CountingMeter } from '../testing/counting-meter.ts';
import { LogCompactor } from './log-compactor.ts';
import { SpilledLog } from './spilled-log.ts';

const last = 20;

const settings = { snapshotCount: 5, snapshotCatchUpEntries: 5, keptLogBytes: -1, logWindowBytesMax: 1_000_000 };

const confState = ConfState.create({ voters: [1n] });

function stateWith(durableIndex: Promise<number | undefined>, appliedIndex = last) {
  return { appliedIndex, snapshot: () => ({ durableIndex, confState: () => confState, sizeBytes: () => 0 }) };
}

/**
 * A log of 20 applied entries. The test controls when the store commit and the WAL sync complete.
 */
function start(config = settings, entryBytes = 0, kept = { lastUnneeded: Number.POSITIVE_INFINITY }) {
  const storage = new MemoryStorage();
  storage.append(
    Array.from({ length: last }, (_, i) => Entry.create({ index: i + 1, term: 1, data: Buffer.alloc(entryBytes) })),
  );
  const [durable, synced] = [new Deferred<number | undefined>(), new Deferred<void>()];
  const marks: number[] = [];
  const released: number[] = [];
  const fatals: unknown[] = [];
  const wal = {
    append: (_state: unknown, _entries: unknown, mark: { index: number }) => void marks.push(mark.index),
    sync: () => synced.promise,
    release: async (index: number) => void released.push(index),
  } as unknown as Wal;
  const state = stateWith(durable.promise);
  const disk = new MemoryDisk();
  const pause = (): Promise<void> => Promise.resolve();
  const spilled = new SpilledLog({ disk, logger: silentLogger, pause, onFailure: () => expect.unreachable() });
  const meter = new CountingMeter();
  const retention = Object.assign(kept, { lastReplicated: 0, bound: () => {}, lost: () => {} });
  const compactor = new LogCompactor({
    clock: new ManualClock(),
    meter,
    config,
    crash: noCrashPoints,
    disk,
    logger: silentLogger,
    wal,
    storage,
    spilled,
    retention,
    confState: () => confState,
    onFatal: (error) => void fatals.push(error),
  });
  compactor.maybeCompact(state);
  const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  return { compactor, state, storage, retention, spilled, durable, synced, marks, released, fatals, meter, settled };
}

test('drops entries once the store and the snapshot record are durable, except for catch-up entries', async () => {
  const { storage, durable, synced, marks, released, fatals, meter, settled } = start();
  durable.resolve(last);
  await settled();
  expect(marks).toEqual([15]);
  expect(storage.firstIndex()).toBe(1);
  synced.resolve();
  await settled();
  expect(storage.firstIndex()).toBe(16);
  expect(released).toEqual([15]);
  expect(meter.value('etcd_snap_fsync_duration_seconds')).toBe(1);
  expect(fatals).toEqual([]);
});

test('keeps applied entries that are not yet durable in the store', async () => {
  const { storage, durable, synced, marks, settled } = start();
  durable.resolve(12);
  synced.resolve();
  await settled();
  expect([storage.firstIndex(), marks]).toEqual([8, [7]]);
});

test('keeps entries in memory for as long as a snapshot recipient needs them', async () => {
  const kept = { lastUnneeded: 7 };
  const { compactor, storage, durable, synced, released, settled } = start(settings, 0, kept);
  durable.resolve(last);
  synced.resolve();
  await settled();
  expect([storage.firstIndex(), storage.snapshot().metadata?.index, released]).toEqual([8, 15, [15]]);
  kept.lastUnneeded = Number.POSITIVE_INFINITY;
  compactor.tick();
  expect(storage.firstIndex()).toBe(16);
});

test('releases applied entries that all members have from memory, but not from the WAL', async () => {
  const { compactor, storage, retention, durable, synced, marks, released, settled } = start();
  const firstIndexAfter = (applied: number, replicated: number): number => {
    compactor.applied([Entry.create({ index: applied })]);
    retention.lastReplicated = replicated;
    compactor.tick();
    return storage.firstIndex();
  };
  durable.resolve(last);
  synced.resolve();
  await settled();

  expect([firstIndexAfter(18, 0), firstIndexAfter(18, 17), firstIndexAfter(18, last)]).toEqual([16, 18, 19]);
  expect([storage.snapshot().metadata, marks, released]).toEqual([{ confState, index: 18, term: 1 }, [15], [15]]);
});

test('keeps a log that was never compacted, from which a new member can catch up', () => {
  const { compactor, storage, retention } = start({ ...settings, snapshotCount: 100 });
  compactor.applied([Entry.create({ index: last })]);
  retention.lastReplicated = last;
  compactor.tick();
  expect(storage.firstIndex()).toBe(1);
});

test('compacts the WAL up to the released entries, and releases no more until the store has committed', async () => {
  const { compactor, storage, retention, durable, synced, marks, fatals, settled } = start();
  const applyUpTo = (index: number): void => {
    while (storage.lastIndex() < index) storage.append([Entry.create({ index: storage.lastIndex() + 1, term: 1 })]);
    compactor.applied([Entry.create({ index })]);
    retention.lastReplicated = index;
    compactor.tick();
  };
  durable.resolve(last);
  synced.resolve();
  await settled();
  applyUpTo(30);
  const committed = new Deferred<number>();
  compactor.maybeCompact(stateWith(committed.promise, 30));

  applyUpTo(35);
  committed.resolve(30);
  await settled();

  expect([storage.firstIndex(), marks, fatals]).toEqual([31, [15, 30], []]);
});

test('spills retained entries to a file when they exceed the memory limit', async () => {
  const kept = { lastUnneeded: 3 };
  const { compactor, storage, durable, synced, spilled, settled } = start(
    { ...settings, logWindowBytesMax: 40_000_000 },
    2_000_000,
    kept,
  );
  durable.resolve(last);
  synced.resolve();
  while (storage.firstInMemory() < 16) await settled();
  expect([storage.firstIndex(), storage.firstInMemory(), storage.term(4)]).toEqual([4, 16, 1]);
  const sent: number[] = [];
  while (sent.length < 17) {
    for (const { index, data } of storage.entries(4 + sent.length, last + 1, 1_000_000)) {
      expect(data).toHaveLength(2_000_000);
      sent.push(index);
    }
    await settled();
  }
  expect(sent).toEqual(Array.from({ length: 17 }, (_, i) => 4 + i));
  kept.lastUnneeded = Number.POSITIVE_INFINITY;
  compactor.tick();
  expect([storage.firstIndex(), spilled.sizeBytes]).toEqual([16, 0]);
});

test('a purge keeps no catch-up entries, and drops the spilled and erased entries that a member needs', async () => {
  const large = { ...settings, logWindowBytesMax: 40_000_000 };
  const { compactor, state, storage, durable, synced, spilled, released, settled } = start(large, 2_000_000, {
    lastUnneeded: 3,
  });
  expect(await compactor.purge(state, 17)).toBe(false);
  durable.resolve(last);
  synced.resolve();
  while (storage.firstInMemory() < 16) await settled();
  await settled();
  expect(await compactor.purge(state, 17)).toBe(true);
  expect([storage.firstIndex(), spilled.sizeBytes, released.at(-1)]).toEqual([21, 0, last]);
});

test('a purge retains later entries for a lagging member, and releases the WAL even without new entries', async () => {
  const { compactor, state, storage, durable, synced, released, settled } = start(settings, 0, { lastUnneeded: 3 });
  durable.resolve(last);
  synced.resolve();
  await settled();
  await compactor.purge(state, 17);
  released.length = 0;
  expect(await compactor.purge(state, 17)).toBe(true);
  expect([storage.firstIndex(), released]).toEqual([18, [last]]);
});

test('abandons a compaction when the state machine closes, and compacts again with the next one', async () => {
  const { compactor, storage, durable, synced, settled, released } = start();
  durable.resolve(undefined);
  await settled();
  expect(storage.firstIndex()).toBe(1);
  compactor.maybeCompact(stateWith(Promise.resolve(last)));
  synced.resolve();
  await settled();
  expect(released).toEqual([15]);
});

test('bounds the log by bytes regardless of entry count, including entries recovered at startup', async () => {
  const few = { ...settings, snapshotCount: 10_000, snapshotCatchUpEntries: 10_000, logWindowBytesMax: 1_000 };
  const { storage, durable, synced, marks, fatals, settled } = start(few, 100);
  durable.resolve(last);
  synced.resolve();
  await settled();
  expect(marks).toEqual([15]);
  expect([storage.firstIndex(), fatals]).toEqual([16, []]);
});

test('does not compact a small log until more entries are applied', async () => {
  const few = { ...settings, snapshotCount: 10_000, snapshotCatchUpEntries: 10_000, logWindowBytesMax: 5_000 };
  const { compactor, state, storage, durable, synced, marks, settled } = start(few, 100);
  durable.resolve(last);
  synced.resolve();
  await settled();
  expect(marks).toEqual([]);
  compactor.applied([Entry.create({ index: last, data: Buffer.alloc(500) })]);
  compactor.maybeCompact(state);
  await settled();
  expect([storage.firstIndex(), marks]).toEqual([1, []]);
});

test('a snapshot installed during the store commit cancels the compaction before its WAL record', async () => {
  const { compactor, storage, durable, marks, released, fatals, settled } = start();
  compactor.restartsAt(18);
  durable.resolve(last);
  await settled();
  expect({ marks, released, fatals, first: storage.firstIndex() }).toEqual({
    marks: [],
    released: [],
    fatals: [],
    first: 1,
  });
});

test('a snapshot installed while the WAL record is syncing cancels the rest of the compaction', async () => {
  const { compactor, storage, durable, synced, marks, released, fatals, settled } = start();
  durable.resolve(last);
  await settled();
  compactor.restartsAt(18);
  synced.resolve();
  await settled();
  expect({ marks, released, fatals, first: storage.firstIndex() }).toEqual({
    marks: [15],
    released: [],
    fatals: [],
    first: 1,
  });
});
