import { cpSync, linkSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buckets, lmdbBackendFactory } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { nodeClock, PinnedDirectory } from '@quorate/base/node';
import { recordOf, rowKey, sealRecord } from '@quorate/mvcc';
import { longLivedSlab } from '@quorate/proto';
import { expect, onTestFinished, test } from 'vitest';
import { tableSource } from './table-source.ts';

const recordAt = (main: number): Buffer => Buffer.alloc(main % 3 === 0 ? 9_000 : 100 + main, main);

/** Opens a store with the rows of the revisions 1 to 30, and reads it like another process. */
async function openStore() {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-source-'));
  const common = { clock: nodeClock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const backend = await lmdbBackendFactory({ directory, ...common }).open('db');
  const pinned = new PinnedDirectory(directory);
  const source = tableSource(pinned);
  const put = (main: number, key = rowKey(main, 0, false)): void =>
    backend.put(buckets.key, rowKey(main, 0, false), sealRecord(key, recordAt(main), source.checksum, longLivedSlab()));
  for (let main = 1; main <= 30; main++) put(main);
  await backend.commit().done;
  const table = {
    revision: 30,
    rowBufferBytes: 40_000,
    get inode(): number {
      return backend.inode!;
    },
  };
  const file = (await source.openRows(table))!;
  onTestFinished(async () => {
    file.close();
    pinned.close();
    await backend.close();
    rmSync(directory, { recursive: true });
  });
  const read = (main: number, sizeBytesMax = 10_000): boolean | undefined => {
    const row = file.read(main, 0, sizeBytesMax);
    return row && recordOf(row).equals(recordAt(main));
  };
  return { directory, source, backend, table, file, put, read };
}

test('reads small and large rows, also again after others have taken their place in its buffer', async () => {
  const { read } = await openStore();
  const mains = Array.from({ length: 30 }, (_, i) => i + 1);
  expect([...mains, ...mains.reverse()].map((main) => read(main))).toEqual(Array(60).fill(true));
});

test('finds a row once it is committed, unless it is too large or corrupt', async () => {
  const { backend, put, read } = await openStore();
  put(31);
  put(32, 'another key');
  expect([read(31), read(3, 9_000)]).toEqual([undefined, undefined]);
  await backend.commit().done;
  expect([read(31), read(32)]).toEqual([true, undefined]);
});

test('trusts no page of an older commit once a new value may have been committed', async () => {
  const { backend, table, read } = await openStore();
  read(1);
  for (const main of [2, 4]) backend.remove(buckets.key, rowKey(main, 0, false));
  await backend.commit().done;
  const before = read(2);
  table.revision++;
  expect([before, read(4)]).toEqual([true, undefined]);
});

test('finds nothing in a file that a defragmentation has replaced and truncated', async () => {
  const { backend, file, read } = await openStore();
  expect(file.isReplaced()).toBe(false);
  await backend.defragment(nodeClock);
  expect([file.isReplaced(), read(3)]).toEqual([true, undefined]);
});

test('notices that a defragmentation has replaced a file that has a hard link', async () => {
  const { directory, backend, file } = await openStore();
  linkSync(join(directory, 'db'), join(directory, 'backup'));
  await backend.defragment(nodeClock);
  expect(file.isReplaced()).toBe(true);
});

test("does not open another file that has taken the store's place", async () => {
  const { directory, source, table, file } = await openStore();
  cpSync(join(directory, 'db'), join(directory, 'copy'));
  renameSync(join(directory, 'copy'), join(directory, 'db'));
  expect([file.isReplaced(), await source.openRows(table)]).toEqual([false, undefined]);
});

test("does not open the store of another directory that has taken its directory's place", async () => {
  const { directory, source, table } = await openStore();
  renameSync(directory, `${directory}.moved`);
  cpSync(`${directory}.moved`, directory, { recursive: true });
  const file = await source.openRows(table);
  rmSync(directory, { recursive: true });
  renameSync(`${directory}.moved`, directory);
  expect(file).toBeUndefined();
});
