import type { DiskFile } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { segmentSizeDefault } from './options.ts';
import { FaultDisk } from './testing/fault-disk.ts';
import { walOptions } from './testing/fixture.ts';
import { Spare, writeZeros } from './zero-fill.ts';

const piece = 256 * 1024;

function spareOn(disk: FaultDisk, clock: ManualClock, segmentSizeBytes: number): Spare {
  return new Spare({ ...walOptions(disk, { clock }), segmentSizeBytes });
}

async function settle(): Promise<void> {
  for (let i = 0; i < 50; i++) await Promise.resolve();
}

async function isZero(file: DiskFile, size: number): Promise<boolean> {
  return (await file.size()) === size && (await file.read(0, size)).equals(Buffer.alloc(size));
}

test('writes zeros over the whole range in chunks', async () => {
  const disk = new FaultDisk();
  const file = await disk.create('f');
  await file.write(0, Buffer.alloc(10, 1));
  const sizes: number[] = [];
  disk.before = ({ bytes = 0 }) => void sizes.push(bytes);
  await writeZeros(file, 4, 2 * piece + 9);
  expect(sizes).toEqual([piece, piece, 5]);
  expect(
    (await disk.memory.contents().get('f'))?.equals(Buffer.concat([Buffer.alloc(4, 1), Buffer.alloc(2 * piece + 5)])),
  ).toBe(true);
  await writeZeros(file, 7, 7);
  expect(sizes).toHaveLength(3);
});

test('background filling syncs one chunk at a time and pauses between chunks', async () => {
  const disk = new FaultDisk();
  const clock = new ManualClock();
  const spare = spareOn(disk, clock, 3 * piece + 8);
  const done: string[] = [];
  disk.before = ({ kind }) => void done.push(kind);
  spare.prepare(0.3, 0);
  spare.prepare(0.3, 0);
  await settle();
  expect(done).toEqual(['remove', 'create', 'write', 'sync']);
  clock.advance(4);
  await settle();
  expect(done).toHaveLength(4);
  for (let i = 0; i < 3; i++) {
    clock.advance(5);
    await settle();
  }
  expect(done).toEqual(['remove', 'create', ...Array(4).fill(['write', 'sync']).flat()]);
  expect(clock.timerCount).toBe(0);
  expect(await isZero(await spare.take(3 * piece + 8), 3 * piece + 8)).toBe(true);
});

test('uses larger chunks and skips pauses while the log grows faster than the fill', async () => {
  const disk = new FaultDisk();
  const clock = new ManualClock();
  const spare = spareOn(disk, clock, 64 * piece);
  const sizes: number[] = [];
  disk.before = ({ kind, bytes = 0 }) => void (kind === 'write' && sizes.push(bytes / piece));
  spare.prepare(0.2, 0);
  await settle();
  expect(sizes).toEqual([]);
  spare.prepare(0.5, 0);
  await settle();
  await settle();
  expect(sizes).toEqual(Array(8).fill(4));
  clock.advance(5);
  await settle();
  expect(sizes.slice(8)).toEqual([1]);
  spare.prepare(0.75, 0);
  clock.advance(5);
  await settle();
  await settle();
  expect(sizes.slice(9)).toEqual([...Array(7).fill(4), 1, 1, 1]);
});

test('uses a sparse file when groups are large', async () => {
  const disk = new FaultDisk();
  const spare = spareOn(disk, new ManualClock(), 8 * piece);
  const done: string[] = [];
  disk.before = ({ kind }) => void done.push(kind);
  for (let group = 0; group < 16; group++) spare.prepare(0.2, piece);
  spare.prepare(0.3, piece);
  const file = await spare.take(8 * piece);
  expect(done).toEqual(['remove', 'create', 'truncate', 'sync']);
  expect(await isZero(file, 8 * piece)).toBe(true);
});

test('take() waits for at most one pause', async () => {
  const disk = new FaultDisk();
  const clock = new ManualClock();
  const spare = spareOn(disk, clock, 8 * piece);
  spare.prepare(0.3, 0);
  await settle();
  const taken = spare.take(8 * piece);
  clock.advance(5);
  expect(await isZero(await taken, 8 * piece)).toBe(true);
});

test('resizes the spare for another size, and creates a file immediately without a spare', async () => {
  const disk = new FaultDisk();
  const clock = new ManualClock();
  const spare = spareOn(disk, clock, 4096);
  spare.prepare(0.3, 0);
  expect(await isZero(await spare.take(10_000), 10_000)).toBe(true);
  expect(await isZero(await spare.take(5000), 5000)).toBe(true);
});

test('close() aborts filling and removes the file', async () => {
  const disk = new FaultDisk();
  const clock = new ManualClock();
  const spare = spareOn(disk, clock, segmentSizeDefault);
  spare.prepare(0.3, 0);
  await settle();
  const closed = spare.close();
  clock.advance(5);
  await closed;
  expect(await disk.memory.list('wal')).toEqual([]);
  expect(clock.timerCount).toBe(0);
});

test('defers the error to the next rotation when even cleanup fails', async () => {
  const disk = new FaultDisk();
  const spare = spareOn(disk, new ManualClock(), 4096);
  disk.before = ({ kind }) => {
    if (kind !== 'create') throw new Error('EIO: i/o error');
  };
  spare.prepare(0.3, 0);
  await settle();
  await expect(spare.take(4096)).rejects.toThrow('cannot write wal: EIO');
  disk.before = () => {};
  expect(await isZero(await spare.take(4096), 4096)).toBe(true);
});
