/** Compares reads through the memory map with lmdb's, also on corrupt files. A read beyond a file kills the test process. */
import { closeSync, fstatSync, openSync, readFileSync, readSync, renameSync, writeFileSync, writeSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Key, noCrashPoints, SeededRandom, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { buckets } from '../../buckets.ts';
import { quietFactory } from '../../testing/quiet-factory.ts';
import { ChangeSet } from '../../write-buffer.ts';
import type { FileMap } from '../file-map.ts';
import { LmdbEngine } from '../lmdb-backend.ts';
import { loadLmdb } from '../load-lmdb.ts';
import { PoolMonitor } from '../pool-monitor.ts';
import { MappedRows, mappedValueBytesMax } from './mapped-rows.ts';
import { type LmdbMeta, newestMetaOf } from './meta.ts';
import { childAt, nodeOffset } from './page.ts';

const keyOf = (i: number): Key => String(i).padStart(17, '0');
const valueOfRow = (i: number, sizeBytes = 300): Buffer => Buffer.alloc(sizeBytes, `value ${i},`);
const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const metaOf = (file: Buffer): LmdbMeta =>
  newestMetaOf((target, at, length, position) => void file.copy(target, at, position, position + length))!;

async function temporaryDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-mapped-rows-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

/** Opens a store whose map is so small that lmdb soon replaces it. */
async function openStore() {
  const path = join(await temporaryDirectory(), 'db');
  const pool = new PoolMonitor(new ManualClock(), silentLogger);
  const engine = new LmdbEngine(await loadLmdb(), { path, pool, crash: noCrashPoints, mapSizeBytes: 2 ** 18 });
  onTestFinished(() => engine.close());
  const write = (rows: readonly (readonly [number, Buffer | null])[]): Promise<void> => {
    const forEach = (visit: (key: Key, value: Buffer | null) => void): void => {
      for (const [i, value] of [...new Map(rows)].sort(([a], [b]) => a - b)) visit(keyOf(i), value);
    };
    return engine.write(Object.assign(new ChangeSet(), { perBucket: () => [[buckets.key.id, { forEach }]] })).durable;
  };
  return { path, engine, write };
}

/** Returns the file of a store with `count` rows, of which every 20th has overflow pages. */
async function fileWith(count: number): Promise<Buffer> {
  const { path, write } = await openStore();
  await write(upTo(count).map((i) => [i, valueOfRow(i, i % 20 === 19 ? 20_000 : 300)]));
  return readFileSync(path);
}

/** Returns a reader of bytes in memory, which throws where a real map would kill the process. */
function readerOver(file: { bytes: Buffer }): MappedRows {
  const map: FileMap = {
    sizeBytes: () => file.bytes.length,
    copy(target, position, length, at = 0) {
      if (!(position >= 0 && position + length <= file.bytes.length && length <= target.length))
        throw new Error('SIGBUS');
      file.bytes.copy(target, at, position, position + length);
    },
  };
  return new MappedRows(map, metaOf(file.bytes).pageSize);
}

describe.skipIf(process.platform === 'win32')('mapped rows', () => {
  test("equal lmdb's under overwrites, removals, page reuse, growth, large values and running commits", async () => {
    const size = fc.oneof(fc.nat(600), fc.nat(600), fc.nat(9_000), fc.constantFrom(40_000, mappedValueBytesMax));
    const run = fc.record({ from: fc.nat(250), count: fc.nat(50), sizeBytes: fc.option(size, { freq: 3 }) });
    const commits = fc.array(fc.array(run, { minLength: 1, maxLength: 3 }), { minLength: 8, maxLength: 12 });
    const property = fc.asyncProperty(commits, fc.constantFrom(7, 300), async (batches, slotCount) => {
      const { engine, write } = await openStore();
      const differing = (): number[] =>
        upTo(300).filter((i) => {
          const [stored, mapped] = [engine.get(buckets.key, keyOf(i)), engine.places!.get(keyOf(i), i % slotCount)];
          return stored === undefined ? mapped !== undefined : mapped?.equals(stored) !== true;
        });
      await write([[1_000, valueOfRow(0)]]);
      for (const [version, runs] of batches.entries()) {
        const rows = runs.flatMap(({ from, count, sizeBytes }) =>
          upTo((sizeBytes ?? 0) > 9_000 ? 1 : count).map(
            (i) => [from + i, sizeBytes === null ? null : valueOfRow(1_000 * version + from + i, sizeBytes)] as const,
          ),
        );
        const committed = write(rows);
        expect(engine.get(buckets.key, keyOf(1_000), false, 301)).toEqual(valueOfRow(0));
        await committed;
        expect(differing()).toEqual([]);
      }
    });
    await fc.assert(property, { numRuns: 8 });
  });

  test('serve the gets that have a slot, across a defragmentation, except for staged rows and very large values', async () => {
    const backend = await quietFactory(await temporaryDirectory()).open('db');
    onTestFinished(() => backend.close());
    const values = [300, 20_000, mappedValueBytesMax + 1, 300].map((sizeBytes, i) => valueOfRow(i, sizeBytes));
    const read = () => ({
      areEqual: values.every((value, i) => backend.get(buckets.key, keyOf(i), false, i)!.equals(value)),
      places: values.map((_, i) => backend.places!.has(i)),
    });
    for (const i of upTo(3)) backend.put(buckets.key, keyOf(i), values[i]!);
    await backend.commit().done;
    backend.put(buckets.key, keyOf(3), values[3]!);
    expect(read()).toEqual({ areEqual: true, places: [true, true, false, false] });
    const clock = new ManualClock();
    const timer = setInterval(() => clock.advance(100), 1);
    await backend.defragment(clock).finally(() => clearInterval(timer));
    expect(backend.places!.has(0)).toBe(false);
    await backend.commit().done;
    expect(read()).toEqual({ areEqual: true, places: [true, true, false, true] });
  });

  test('need no lookup for a known row, even after a commit', async () => {
    const { path, write } = await openStore();
    await write(upTo(400).map((i) => [i, valueOfRow(i)]));
    const file = { bytes: readFileSync(path) };
    const rows = readerOver(file);
    for (const i of upTo(400)) rows.get(keyOf(i), i);
    await write([[400, valueOfRow(400)]]);
    file.bytes = readFileSync(path);
    expect(rows.isCurrent()).toBe(false);
    // The first read finds the new root, and the next its child.
    for (const i of [399, 0]) rows.get(keyOf(i), i);
    const copy = vi.spyOn(file.bytes, 'copy');
    expect(rows.get(keyOf(0), 0)).toEqual(valueOfRow(0));
    expect(copy).toHaveBeenCalledTimes(2);
  });

  test('ignore a freed page that imitates the row', async () => {
    const file = { bytes: await fileWith(100) };
    const rows = readerOver(file);
    expect(rows.get(keyOf(0), 0)).toEqual(valueOfRow(0));
    // Commit by hand: move the first leaf to a new page, and keep the root's page number, as its reuse can.
    const { pageSize, main, lastPage, offset, transaction } = metaOf(file.bytes);
    const bytes = Buffer.concat([file.bytes], (lastPage + 2) * pageSize);
    const pageOf = (number: number): Buffer => bytes.subarray(number * pageSize, (number + 1) * pageSize);
    const root = pageOf(main.root!);
    const freed = pageOf(childAt(root, nodeOffset(root, 0)));
    freed.copy(pageOf(lastPage + 1));
    root.writeUIntLE(lastPage + 1, nodeOffset(root, 0), 6);
    for (const page of [root, pageOf(lastPage + 1)]) page.writeBigUInt64LE(transaction + 1n, 8);
    freed.write('forged', freed.indexOf(valueOfRow(0)));
    const next = pageOf(offset === 0 ? 1 : 0);
    bytes.copy(next, 48, offset + 48, offset + 160);
    next.writeBigUInt64LE(BigInt(lastPage + 1), 144);
    next.writeBigUInt64LE(transaction + 1n, 152);
    file.bytes = bytes;
    expect(rows.get(keyOf(0), 0)).toEqual(valueOfRow(0));
  });

  test('stay inside a file whose pages become corrupt, or that was truncated before it was read', async () => {
    const intact = await fileWith(60);
    const { pageSize } = metaOf(intact);
    const random = new SeededRandom(1);
    let foundCount = 0;
    for (let round = 0; round < 300; round++) {
      const isTruncated = round % 3 === 0;
      const sizeBytes = isTruncated ? 2 * pageSize + random.below(intact.length - 2 * pageSize) : intact.length;
      const file = { bytes: Buffer.from(intact.subarray(0, sizeBytes)) };
      const rows = readerOver(file);
      if (round % 2 === 0) for (const i of upTo(60)) rows.get(keyOf(i), i);
      for (let i = 0; i < 100; i++) {
        // Headers, node offsets and the nodes of branches are at the two ends of a page.
        const at = pageSize * random.below(Math.floor(sizeBytes / pageSize)) + random.below(400) - 240;
        if (at >= 2 * pageSize || round % 10 === 1) file.bytes[at] = random.below(256);
      }
      if (rows.startBatch(60)) for (const i of upTo(60)) rows.copy(i, 17, 300, Buffer.alloc(400), 9);
      for (const i of upTo(60)) if (rows.get(keyOf(i), i) !== undefined) foundCount++;
    }
    expect(foundCount).toBeGreaterThan(1_000);
  });

  test('follow a file that is overwritten with a smaller store, and keep one that is replaced by a rename', async () => {
    const [{ path, engine, write }, small] = [await openStore(), await fileWith(5)];
    for (const from of [0, 500, 1_000]) await write(upTo(500).map((i) => [from + i, valueOfRow(from + i)]));
    const read = (): (Buffer | undefined)[] =>
      [0, 1_499]
        .map((i) => engine.places!.get(keyOf(i), i)?.toString())
        .map((text) => (text ? Buffer.from(text) : undefined));
    expect(read()).toEqual([valueOfRow(0), valueOfRow(1_499)]);
    renameSync(path, `${path}.old`);
    writeFileSync(path, small);
    expect(read()).toEqual([valueOfRow(0), valueOfRow(1_499)]);
    writeFileSync(`${path}.old`, small);
    expect(read()).toEqual([valueOfRow(0), undefined]);
  });

  test('read rows beyond 4 GiB from a map of their own', async () => {
    const bytes = await fileWith(100);
    const { pageSize, main, offset } = metaOf(bytes);
    const far = (5 * 2 ** 30) / pageSize;
    const root = bytes.subarray(main.root! * pageSize);
    const leaf = bytes.subarray(childAt(root, nodeOffset(root, 0)) * pageSize).subarray(0, pageSize);
    // The file is sparse.
    const descriptor = openSync(join(await temporaryDirectory(), 'db'), 'w+');
    writeSync(descriptor, leaf, 0, pageSize, far * pageSize);
    leaf.fill(0);
    root.writeUIntLE(far, nodeOffset(root, 0), 6);
    bytes.writeBigUInt64LE(BigInt(far), offset + 144);
    writeSync(descriptor, bytes, 0, bytes.length, 0);
    const map: FileMap = {
      sizeBytes: () => fstatSync(descriptor).size,
      copy: (target, position, length, at = 0) => void readSync(descriptor, target, at, length, position),
    };
    const rows = new MappedRows(map, pageSize);
    const read = [0, 99, 0].map((i) => Buffer.from(rows.get(keyOf(i), i)!));
    closeSync(descriptor);
    expect(read).toEqual([valueOfRow(0), valueOfRow(99, 20_000), valueOfRow(0)]);
  });
});
