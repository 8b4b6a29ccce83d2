import { MemoryDisk } from '@quorate/base';
import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { EtcdLogFiles } from '../testing/etcd-data.ts';
import { type EtcdLog, readEtcdLog } from './etcd-log.ts';

async function read(files: EtcdLogFiles, after = 0): Promise<{ log: EtcdLog; entries: string[] }> {
  const disk = new MemoryDisk();
  await disk.makeDirectory('wal');
  await files.write(disk, 'wal');
  const log = await readEtcdLog({ disk, directory: 'wal', checksum: crc32c, after });
  const entries: string[] = [];
  for await (const { index, term, data } of log.entries()) entries.push(`${term}.${index} ${data}`);
  return { log, entries };
}

/** Entries 1 to 9 in three segments. Entries 5 and 6 were overwritten. */
function threeFiles(): EtcdLogFiles {
  const files = new EtcdLogFiles(0xfedcba9876543210n);
  const add = (index: number, term: number): void => files.entry({ index, term, data: Buffer.from(`e${index}`) });
  for (const index of [1, 2, 3, 4]) add(index, 1);
  files.cut(5);
  for (const index of [5, 6, 7]) add(index, 1);
  for (const index of [5, 6]) add(index, 2);
  files.snapshot(4);
  files.cut(7);
  for (const index of [7, 8, 9]) add(index, 2);
  files.commit(8);
  return files;
}

test.each([0, 3, 4, 5, 8, 9, 12])('reads the latest version of each etcd WAL entry after index %i', async (after) => {
  const all = ['1.1 e1', '1.2 e2', '1.3 e3', '1.4 e4', '2.5 e5', '2.6 e6', '2.7 e7', '2.8 e8', '2.9 e9'];
  const { log, entries } = await read(threeFiles(), after);
  expect(entries).toEqual(all.slice(after));
  expect(log.memberId).toBe(0xfedcba9876543210n);
  expect(log.last).toEqual(after < 9 ? { term: 2, index: 9 } : undefined);
});

test('reads an etcd WAL up to a torn final record', async () => {
  const files = threeFiles();
  const whole = files.lastBytes.length;
  files.entry({ index: 10, data: Buffer.alloc(3_000, 'x') });
  const { lastBytes } = files;
  // One sector of the record never reached the disk.
  lastBytes.fill(0, Math.ceil(whole / 512) * 512 + 512, Math.ceil(whole / 512) * 512 + 1_024);
  expect((await read(files)).entries).toHaveLength(9);
  files.lastBytes = lastBytes.subarray(0, whole);
  expect((await read(files)).entries).toHaveLength(9);
});

test('either rejects a corrupt etcd WAL or returns every committed entry', async () => {
  const files = threeFiles();
  const sound = files.lastBytes;
  const expectDetected = async (at: number, change: number): Promise<void> => {
    files.lastBytes = Buffer.from(sound);
    files.lastBytes[at]! ^= change;
    const outcome = await read(files, 6).catch((error: unknown) => error as Error);
    if (!(outcome instanceof Error)) expect(outcome.entries.slice(0, 2)).toEqual(['2.7 e7', '2.8 e8']);
    else if (!(outcome instanceof BackupError)) throw outcome;
  };
  for (let bit = 0; bit < 8 * sound.length; bit++) await expectDetected(bit >>> 3, 1 << (bit & 7));
  const corruption = fc.asyncProperty(fc.nat(sound.length - 1), fc.integer({ min: 1, max: 255 }), expectDetected);
  await fc.assert(corruption, { numRuns: 300 });
});

test('rejects an etcd WAL that has a gap or ends before the commit index', async () => {
  const gap = new EtcdLogFiles();
  gap.entry({ index: 7 });
  await expect(read(gap, 5)).rejects.toThrow('it has entry 7, but not 6');
  const short = new EtcdLogFiles();
  short.entry({ index: 1 });
  short.commit(2);
  await expect(read(short)).rejects.toThrow('ends at entry 1, but 2 were committed');
});
