/** A log that retries on a full disk. */
import { FullDiskRetry, SeededRandom } from '@quorate/base';
import { ManualClock, settled } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { FaultDisk, type Operation } from './testing/fault-disk.ts';
import { entry, metadata, outline, walOptions } from './testing/fixture.ts';
import { Wal } from './wal.ts';

/** The third entry starts a new segment. */
const log = [entry(1, 3_000), entry(2, 3_000), entry(3, 3_000)];

/** Returns a log with the first `count` entries, on which the operations that match then fail with `code`. */
async function failingLog(count: number, matches: (operation: Operation) => boolean, code = 'ENOSPC') {
  const [disk, clock] = [new FaultDisk(), new ManualClock()];
  const retry = new FullDiskRetry(clock);
  const wal = await Wal.create(walOptions(disk, { clock }), metadata);
  wal.retryOnFullDisk(retry);
  disk.before = (operation) => {
    // Without a preallocated segment, a rotation has to create one.
    if (operation.kind === 'create') throw new Error('no preallocation');
  };
  wal.append(undefined, log.slice(0, count));
  await wal.sync();
  await settled();
  disk.before = (operation) => {
    if (matches(operation)) throw Object.assign(new Error(code), { code });
  };
  wal.append(undefined, [log[count]!]);
  const synced = wal.sync();
  synced.catch(() => {});
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 100) {
      await settled();
      clock.advance(100);
    }
    await settled();
  };
  return { disk, retry, wal, synced, pass };
}

async function recovered({ memory }: FaultDisk): Promise<string[]> {
  memory.crash(new SeededRandom(1));
  return outline((await Wal.open(walOptions(memory))).recovery.entries);
}

const isSpare = (path: string): boolean => path.endsWith('.tmp');
const isFirstSegment = (path: string): boolean => path.includes('0000000000000000-');

test.each<[string, number, (operation: Operation) => boolean]>([
  ['write of a group', 1, ({ kind }) => kind === 'write'],
  ['sync of a group', 1, ({ kind }) => kind === 'sync'],
  ['creation of a segment', 2, ({ kind }) => kind === 'create'],
  ['allocation of a segment', 2, ({ kind, path }) => kind === 'write' && isSpare(path)],
  ['sync of a segment', 2, ({ kind, path }) => kind === 'sync' && isSpare(path)],
  ['write of a segment header', 2, ({ kind, path, bytes }) => kind === 'write' && isSpare(path) && bytes! < 1_000],
  ['rename of a segment', 2, ({ kind }) => kind === 'rename'],
  ['sync of a seal', 2, ({ kind, path }) => kind === 'sync' && isFirstSegment(path)],
])('waits for space after a failed %s, and acknowledges only afterward', async (_, count, matches) => {
  const { disk, retry, wal, synced, pass } = await failingLog(count, matches);
  await pass(5_000);
  const temporaryFiles = (await disk.list('wal')).filter(isSpare);
  expect([retry.isWaiting, wal.durableIndex, wal.syncStartedAtMs, temporaryFiles]).toEqual([
    true,
    count,
    undefined,
    [],
  ]);
  disk.before = () => {};
  await pass(2_000);
  await synced;
  expect([retry.isWaiting, wal.latency.recent(0).slow]).toEqual([false, 0]);
  expect(await recovered(disk)).toEqual(outline(log.slice(0, count + 1)));
});

test('writes the whole group again after a failed sync', async () => {
  const operations: Operation[] = [];
  const { synced, pass } = await failingLog(
    1,
    (operation) => !isSpare(operation.path) && operations.push(operation) === 2,
  );
  await pass(100);
  await synced;
  expect(operations.map(({ kind }) => kind)).toEqual(['write', 'sync', 'write', 'sync']);
  expect(operations[2]).toEqual(operations[0]);
});

test.each([
  ['EIO', 'sync'],
  ['ENOSPC', 'syncDirectory'],
])('fails permanently after %s in a %s', async (code, failing) => {
  const { retry, wal, synced } = await failingLog(2, ({ kind }) => kind === failing, code);
  await expect(synced).rejects.toMatchObject({ code });
  expect(retry.isWaiting).toBe(false);
  expect(() => wal.append(undefined, [entry(4)])).toThrow(code);
});

test('closes its files while the disk is full, and keeps what it has acknowledged', async () => {
  const { disk, retry, wal, synced, pass } = await failingLog(2, ({ kind }) => kind === 'write');
  await pass(1_000);
  retry.stop();
  await expect(synced).rejects.toMatchObject({ code: 'ENOSPC' });
  await wal.close();
  expect([disk.openFiles, await recovered(disk)]).toEqual([[], outline(log.slice(0, 2))]);
});
