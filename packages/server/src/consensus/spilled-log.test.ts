import { MemoryDisk, silentLogger } from '@quorate/base';
import { Entry } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SpilledLog } from './spilled-log.ts';

/** Results in files of 5 MB. */
const budgetBytes = 40_000_000;

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

function entries(from: number, to: number, bytes: number): Entry[] {
  return Array.from({ length: to - from }, (_, i) =>
    Entry.create({ index: from + i, term: 3, data: Buffer.alloc(bytes, from + i) }),
  );
}

function logOn(disk: MemoryDisk) {
  const failures: string[] = [];
  const pause = (): Promise<void> => Promise.resolve();
  const onFailure = (): void => void failures.push('failed');
  return { failures, log: new SpilledLog({ disk, logger: silentLogger, pause, onFailure }) };
}

test('serves two readers all entries in order, in batches of the requested size, from an unlinked file', async () => {
  const disk = new MemoryDisk();
  const { log, failures } = logOn(disk);
  const all = entries(10, 90, 100_000);
  expect(await log.add(all.slice(0, 50), budgetBytes)).toBe(true);
  expect(await log.add(all.slice(50), budgetBytes)).toBe(true);
  expect(await disk.list('')).toEqual([]);
  const receivers = [{ next: 10 }, { next: 47 }];
  while (receivers.some(({ next }) => next < 90)) {
    for (const receiver of receivers) {
      const found = log.entries(receiver.next, 90, 250_000);
      expect(found.length).toBeLessThanOrEqual(2);
      for (const [i, entry] of found.entries()) {
        const written = all[receiver.next - 10 + i]!;
        expect([entry.index, entry.term, entry.data.equals(written.data)]).toEqual([written.index, 3, true]);
      }
      receiver.next += found.length;
    }
    await settled();
  }
  log.clear();
  expect([log.sizeBytes, log.entries(10, 90, 1), failures]).toEqual([0, [], []]);
});

test('frees the disk space of released entries one file at a time', async () => {
  const { log } = logOn(new MemoryDisk());
  const all = entries(1, 31, 1_000_000);
  for (let at = 0; at < all.length; at += 5) expect(await log.add(all.slice(at, at + 5), budgetBytes)).toBe(true);
  const megabytes = (bytes: number): number => Math.round(bytes / 1e6);
  expect([log.sizeBytes, log.bytesFrom(1), log.bytesFrom(21)].map(megabytes)).toEqual([30, 30, 10]);
  expect([log.bytesFrom(24), log.diskBytesFrom(24), log.diskBytesFrom(31)].map(megabytes)).toEqual([7, 10, 0]);
  log.release(4);
  expect(megabytes(log.sizeBytes)).toBe(30);
  log.release(24);
  expect(megabytes(log.sizeBytes)).toBe(10);
  while (log.entries(29, 31, 1).length === 0) await settled();
  expect(log.entries(29, 31, 1)[0]?.index).toBe(29);
  log.release(30);
  expect(log.sizeBytes).toBe(0);
});

test('drops the retained entries instead of crashing when the disk is full', async () => {
  const disk = new MemoryDisk();
  disk.create = () => Promise.reject(new Error('no space left on device'));
  const { log, failures } = logOn(disk);
  expect(await log.add(entries(1, 5, 10), budgetBytes)).toBe(false);
  expect([log.sizeBytes, failures]).toEqual([0, ['failed']]);
});

test('keeps a file that is being written when all earlier entries are released', async () => {
  const { log } = logOn(new MemoryDisk());
  const added = log.add(entries(5, 8, 10), budgetBytes);
  for (let turn = 0; turn < 20; turn++) {
    log.release(4);
    await Promise.resolve();
  }
  expect(await added).toBe(true);
  expect(log.bytesFrom(5)).toBeGreaterThan(30);
});

test('accepts new entries after being cleared while its first file was being created', async () => {
  const disk = new MemoryDisk();
  const { log, failures } = logOn(disk);
  const create = disk.create.bind(disk);
  disk.create = async (name) => {
    const file = await create(name);
    disk.create = create;
    log.clear();
    return file;
  };
  expect(await log.add(entries(1, 5, 10), budgetBytes)).toBe(false);
  expect(await log.add(entries(50, 60, 10), budgetBytes)).toBe(true);
  expect(failures).toEqual([]);
});
