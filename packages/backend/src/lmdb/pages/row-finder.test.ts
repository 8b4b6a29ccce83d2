/** Checks that reading the file of an open store directly returns exactly the committed rows. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Key, noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { afterEach, beforeEach, expect, test } from 'vitest';
import type { Backend, PinnedRows } from '../../backend.ts';
import { buckets } from '../../buckets.ts';
import { HurriedClock } from '../../testing/hurried-clock.ts';
import { lmdbBackendFactory } from '../lmdb-factory.ts';
import { type RowFinder, rowFinder } from './row-finder.ts';

let directory: string;
let backend: Backend;
let lent: PinnedRows[];

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-finder-'));
  const common = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  backend = await lmdbBackendFactory({ directory, ...common }).open('db');
  lent = [];
});

afterEach(async () => {
  for (const file of lent) file.close();
  await backend.close();
  await rm(directory, { recursive: true, force: true });
});

function finder(): RowFinder {
  const file = backend.pinRows()!;
  lent.push(file);
  const rows = rowFinder(file.source);
  rows.refresh();
  return rows;
}

const keyMax = 1_000;
const keyOf = (number: number): Key => `key/${String(number).padStart(13, '0')}`;

function rowIn(rows: RowFinder, key: Key): Buffer | undefined {
  if (!rows.find(Buffer.concat([Buffer.of(buckets.key.id), Buffer.from(key, 'latin1')]))) return undefined;
  const row = Buffer.alloc(rows.sizeBytes + 2);
  rows.copyTo(row, 1);
  expect([row[0], row.at(-1)]).toEqual([0, 0]);
  return row.subarray(1, -1);
}

test('finds small and large committed rows, and nothing else', async () => {
  const rows = finder();
  const change = fc.record({ key: fc.integer({ min: 0, max: keyMax }), size: fc.integer({ min: 0, max: 9_000 }) });
  const present = new Map<Key, Buffer>();
  for (const changes of fc.sample(fc.array(change, { minLength: 50, maxLength: 300 }), 10)) {
    for (const { key, size } of changes) {
      const value = Buffer.alloc(size, key);
      // Remove one third of the rows.
      if (size % 3 === 0) backend.remove(buckets.key, keyOf(key));
      else backend.put(buckets.key, keyOf(key), value);
      if (size % 3 === 0) present.delete(keyOf(key));
      else present.set(keyOf(key), value);
    }
    backend.put(buckets.meta, keyOf(changes.length), Buffer.from('another bucket'));
    await backend.commit().done;
    rows.refresh();
    for (let number = 0; number <= keyMax + 1; number++) {
      expect(rowIn(rows, keyOf(number))).toEqual(present.get(keyOf(number)));
    }
  }
});

test('does not find staged rows', async () => {
  backend.put(buckets.key, keyOf(1), Buffer.from('one'));
  const rows = finder();
  expect(rowIn(rows, keyOf(1))).toBeUndefined();
  await backend.commit().done;
  rows.refresh();
  expect(rowIn(rows, keyOf(1))).toEqual(Buffer.from('one'));
});

test('a pinned file stays readable through defragmentation, and closing the store waits for it', async () => {
  for (let i = 0; i < 500; i++) backend.put(buckets.key, keyOf(i), Buffer.alloc(3_000, i));
  await backend.commit().done;
  const rows = finder();
  const [former] = lent;
  await backend.defragment(new HurriedClock());
  for (let i = 0; i < 500; i++) backend.put(buckets.key, keyOf(i), Buffer.alloc(3_000, 255 - (i & 127)));
  await backend.commit().done;
  for (let i = 0; i < 500; i++) expect(rowIn(rows, keyOf(i))).toEqual(Buffer.alloc(3_000, i));
  const now = finder();
  expect(lent[1]!.source.id).not.toBe(former!.source.id);
  expect(rowIn(now, keyOf(3))).toEqual(Buffer.alloc(3_000, 252));

  let isClosed = false;
  const closed = backend.close().then(() => {
    isClosed = true;
  });
  await new Promise((resolve) => setTimeout(resolve, 50));
  expect(isClosed).toBe(false);
  expect(rowIn(now, keyOf(3))).toEqual(Buffer.alloc(3_000, 252));
  for (const file of lent) file.close();
  await closed;
  const common = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  backend = await lmdbBackendFactory({ directory, ...common }).open('db');
});
