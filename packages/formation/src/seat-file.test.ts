import { MemoryDisk } from '@quorate/base';
import { expect, test } from 'vitest';
import { readText } from './discovery-file.ts';
import { readSeatFile, type SeatRecord, writeSeatFile } from './seat-file.ts';

const seat = { clusterId: 1n, memberId: 2n, incarnation: 3n, epoch: 50, members: [] };

/** A new field does not compile until it is listed here, because 0.12.0 would ignore it after a rollback. */
const verdicts: Required<Omit<SeatRecord, keyof typeof seat>> = {
  divergence: 'forked',
  hasYielded: true,
  isSupersededByRestore: true,
};

test.each<readonly [Partial<SeatRecord>, string | undefined]>([
  [{}, undefined],
  ...Object.entries(verdicts).map(([name, value]) => [{ [name]: value }, 'superseded'] as const),
  [verdicts, 'superseded'],
])('reads %j back unchanged, and shows 0.12.0 the fault %s', async (verdict, kind) => {
  const disk = new MemoryDisk();
  await writeSeatFile(disk, { ...seat, ...verdict });
  expect(await readSeatFile(disk, seat)).toEqual({ ...seat, ...verdict });
  expect(JSON.parse((await readText(disk, 'seat'))!).fault?.kind).toBe(kind);
});
