import { StorageError } from '@quorate/base';
import { expect, test, vi } from 'vitest';
import type { Commit, Row } from './backend.ts';
import type { Engine } from './engine.ts';
import { formatBucket } from './format.ts';
import { StoreCopy, type StoreCopyOptions } from './store-copy.ts';
import { HurriedClock } from './testing/hurried-clock.ts';
import { ChangeSet } from './write-buffer.ts';

const unneeded = (): never => {
  throw new Error('not needed');
};
const nothing = { get: unneeded, openView: unneeded, close: unneeded, rowCount: unneeded, sizeBytes: unneeded };

/** A store that grows while it is read, so a scan never finishes. */
function endless(sizeInUseBytes: () => number): Engine {
  let next = 0;
  const row = (): Row => ({ key: String(next++).padStart(9, '0'), value: Buffer.alloc(200_000) });
  return { ...nothing, sizeInUseBytes, write: unneeded, cursor: () => ({ next: row, close: () => {} }) };
}

function sink(): Engine {
  const written: Commit = { done: Promise.resolve(), durable: Promise.resolve() };
  return { ...nothing, sizeInUseBytes: () => 0, cursor: unneeded, write: () => written };
}

function underLoad(): Pick<StoreCopyOptions, 'clock' | 'hasPendingChanges'> {
  return { clock: new HurriedClock(), hasPendingChanges: () => true };
}

test('gives up without pausing commits when the store grows faster than it can be copied', async () => {
  let sizeBytes = 1_000_000;
  const source = endless(() => (sizeBytes += 100_000_000));
  const copy = new StoreCopy({ ...underLoad(), source, copy: sink() });
  const outcome = await copy.follow().catch((error: unknown) => error);
  expect(outcome).toBeInstanceOf(StorageError);
  expect(String(outcome)).toContain('faster than it can be copied');
});

test('leaves only the remainder for the commit pause when copying barely outpaces commits', async () => {
  const copy = new StoreCopy({ ...underLoad(), source: endless(() => 1_000_000), copy: sink() });
  expect(await copy.follow()).toBe(true);
});

test('pauses only after the batches that competed with writes', async () => {
  const clock = new HurriedClock();
  const after = clock.after.bind(clock);
  const pausedAfter: number[] = [];
  let batches = 0;
  vi.spyOn(clock, 'after').mockImplementation((delayMs, run) => {
    pausedAfter.push(batches);
    return after(delayMs, run);
  });
  const write: Engine['write'] = (batch) => {
    if (++batches === 4) copy.committed(new ChangeSet());
    if (batches === 6) copy.cancel();
    return sink().write(batch);
  };
  const hasPendingChanges = (): boolean => batches === 2;
  const source = endless(() => 1e9);
  const copy: StoreCopy = new StoreCopy({ source, copy: { ...sink(), write }, clock, hasPendingChanges });
  await copy.follow();
  expect(pausedAfter).toEqual([2, 4]);
});

test('an expedited copy scans more rows per sync, but replays no more scattered changes', async () => {
  const rowCounts: number[] = [];
  let next = 0;
  const row = (): Row => ({ key: String(next++).padStart(9, '0'), value: Buffer.alloc(100) });
  const source = { ...endless(() => 1e9), cursor: () => ({ next: row, close: () => {} }) };
  const write: Engine['write'] = (batch) => {
    rowCounts.push(batch.count);
    if (rowCounts.length === 1) copy.expedite();
    if (rowCounts.length === 2) {
      const removals = new ChangeSet();
      for (let i = 0; i < 4_500; i++) removals.set(formatBucket, String(i).padStart(9, '0'), null);
      copy.committed(removals);
    }
    if (rowCounts.length === 5) copy.cancel();
    return sink().write(batch);
  };
  const copy: StoreCopy = new StoreCopy({ ...underLoad(), source, copy: { ...sink(), write } });
  await copy.follow();
  expect(rowCounts).toEqual([2_000, 8_000, 2_000, 2_000, 8_000]);
});
