/** Checks that prefetching reads all requested rows and little else. */
import { readSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Key, noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Backend, PinnedRows, RowRun } from '../../backend.ts';
import { buckets } from '../../buckets.ts';
import { lmdbBackendFactory } from '../lmdb-factory.ts';
import { storedRowKey } from './page.ts';
import { type FileRowSource, RowFinder } from './row-finder.ts';
import { prefetchRows } from './row-prefetch.ts';

const rowCount = 3_000;
/** Long keys produce a tree with at least three levels. */
const keyOf = (i: number): Key => String(i).padStart(200, '0');
const sizeOf = (i: number): number => (i % 500 === 7 ? 300_000 : i % 5 === 0 ? 6_000 : 100);

let directory: string;
let backend: Backend;
let file: PinnedRows;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-prefetch-'));
  const common = { clock: new ManualClock(), logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  backend = await lmdbBackendFactory({ directory, ...common }).open('db');
  for (let i = 0; i < rowCount; i++) backend.put(buckets.key, keyOf(i), Buffer.alloc(sizeOf(i), i));
  await backend.commit().done;
  file = backend.pinRows()!;
});

afterAll(async () => {
  file.close();
  await backend.close();
  await rm(directory, { recursive: true, force: true });
});

function descriptor(): number {
  return (file.source as FileRowSource).descriptor;
}

/** Reads the file and records which 4 KiB blocks were touched. */
function readInto(blocks: Set<number>, target: Buffer, position: number): number {
  for (let at = position >> 12; at <= (position + target.length - 1) >> 12; at++) blocks.add(at);
  return readSync(descriptor(), target, 0, target.length, position);
}

/** Returns the blocks that are needed to read a run of rows. */
function blocksOf(first: number, { rowsMax, sizeBytes }: RowRun): Set<number> {
  const blocks = new Set<number>();
  const rows = new RowFinder((target, at, length, position) =>
    readInto(blocks, target.subarray(at, at + length), position),
  );
  rows.refresh();
  blocks.clear();
  for (let i = first, bytes = 0; i < Math.min(rowCount, first + rowsMax) && bytes < sizeBytes; i++) {
    expect(rows.find(storedRowKey(keyOf(i)))).toBe(true);
    rows.copyTo(Buffer.alloc(rows.sizeBytes), 0);
    bytes += rows.sizeBytes;
  }
  return blocks;
}

test('reads exactly the pages of a run of rows, across leaves', async () => {
  const limits = fc.record({ rowsMax: fc.integer({ min: 1, max: 300 }), sizeBytes: fc.integer({ min: 1, max: 1e6 }) });
  const property = fc.asyncProperty(fc.nat(rowCount - 1), limits, async (first, { rowsMax, sizeBytes }) => {
    const run = { from: keyOf(first), rowsMax, sizeBytes };
    const blocks = new Set<number>();
    await prefetchRows(descriptor(), [run], async (_, target, position) => readInto(blocks, target, position));
    expect(blocks).toEqual(blocksOf(first, run));
  });
  await fc.assert(property, { numRuns: 50 });
});

test('ignores corrupt and unreadable pages', async () => {
  const runs = [{ from: '', rowsMax: 10, sizeBytes: 1e6 }];
  await expect(prefetchRows(descriptor(), runs, async (_, target) => target.fill(255).length)).resolves.toBeUndefined();
  await expect(prefetchRows(descriptor(), runs, () => Promise.reject(new Error('EIO')))).resolves.toBeUndefined();
  await expect(file.prefetch(runs)).resolves.toBeUndefined();
});
