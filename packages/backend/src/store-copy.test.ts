import { StorageError } from '@quorate/base';
import { expect, test } from 'vitest';
import type { Commit, Row } from './backend.ts';
import type { Engine } from './engine.ts';
import { formatBucket } from './format.ts';
import { StoreCopy } from './store-copy.ts';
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

test('gives up without pausing commits when the store grows faster than it can be copied', async () => {
  let sizeBytes = 1_000_000;
  const source = endless(() => (sizeBytes += 100_000_000));
  const copy = new StoreCopy({ source, copy: sink(), clock: new HurriedClock() });
  const outcome = await copy.follow().catch((error: unknown) => error);
  expect(outcome).toBeInstanceOf(StorageError);
  expect(String(outcome)).toContain('faster than it can be copied');
});

test('leaves only the remainder for the commit pause when copying barely outpaces commits', async () => {
  const copy = new StoreCopy({ source: endless(() => 1_000_000), copy: sink(), clock: new HurriedClock() });
  expect(await copy.follow()).toBe(true);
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
  const copy: StoreCopy = new StoreCopy({ source, copy: { ...sink(), write }, clock: new HurriedClock() });
  await copy.follow();
  expect(rowCounts).toEqual([2_000, 8_000, 2_000, 2_000, 8_000]);
});
