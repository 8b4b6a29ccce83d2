import { MemoryDisk, silentLogger } from '@quorate/base';
import { readSeatFile } from '@quorate/formation';
import { PeerMember } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { SeatRecorder } from './seat-recorder.ts';

test('repeats a failed write at each update, and warns once', async () => {
  const identity = { clusterId: 1n, memberId: 2n, incarnation: 3n };
  const record = { ...identity, epoch: 1, members: [PeerMember.create({ id: 2n, incarnation: 3n })] };
  const disk = new MemoryDisk();
  const full = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
  const create = vi.spyOn(disk, 'create').mockRejectedValueOnce(full).mockRejectedValueOnce(full);
  const warn = vi.fn();
  const recorder = new SeatRecorder({ ...silentLogger, warn });
  for (let i = 0; i < 5; i++) {
    recorder.update(disk, record);
    await recorder.settled();
  }
  expect([create.mock.calls.length, warn.mock.calls.length]).toEqual([3, 1]);
  expect(await readSeatFile(disk, identity)).toMatchObject(record);
});
