import { MemoryDisk } from '@quorate/base';
import { expect, test } from 'vitest';
import { replaceFile } from './discovery-file.ts';
import { readSeatFile, type SeatRecord, writeSeatFile } from './seat-file.ts';

const seat = { clusterId: 1n, memberId: 2n, incarnation: 3n, epoch: 50, members: [] };

const verdicts: Required<Omit<SeatRecord, keyof typeof seat>> = {
  divergence: 'forked',
  hasYielded: true,
  isSupersededByRestore: true,
};

test.each<Partial<SeatRecord>>([{}, ...Object.entries(verdicts).map(([name, value]) => ({ [name]: value })), verdicts])(
  'reads %j back unchanged',
  async (verdict) => {
    const disk = new MemoryDisk();
    await writeSeatFile(disk, { ...seat, ...verdict });
    expect(await readSeatFile(disk, seat)).toEqual({ ...seat, ...verdict });
  },
);

test('does not take the fault that 0.17.0 stores with a flag for a divergence', async () => {
  const disk = new MemoryDisk();
  const fault = { kind: 'superseded', reason: 'this data must not serve', isYield: true };
  const stored = { ...seat, clusterId: '1', memberId: '2', incarnation: '3', fault, hasYielded: true };
  await replaceFile(disk, 'seat', JSON.stringify(stored));
  expect(await readSeatFile(disk, seat)).toEqual({ ...seat, hasYielded: true });
});
