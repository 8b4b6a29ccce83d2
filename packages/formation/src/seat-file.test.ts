import { MemoryDisk } from '@quorate/base';
import { expect, test } from 'vitest';
import { readText } from './discovery-file.ts';
import { readSeatFile, writeSeatFile } from './seat-file.ts';

const seat = { clusterId: 1n, memberId: 2n, incarnation: 3n, epoch: 50, members: [] };

test.each([
  [{}, undefined],
  [{ hasYielded: true }, 'superseded'],
  [{ isSupersededByRestore: true }, 'superseded'],
  [{ divergence: 'forked' }, 'superseded'],
  [{ divergence: 'forked', hasYielded: true }, 'superseded'],
])('reads %j back unchanged, and shows 0.12.0 the fault %s', async (verdict, kind) => {
  const disk = new MemoryDisk();
  await writeSeatFile(disk, { ...seat, ...verdict });
  expect(await readSeatFile(disk, seat)).toEqual({ ...seat, ...verdict });
  expect(JSON.parse((await readText(disk, 'seat'))!).fault?.kind).toBe(kind);
});
