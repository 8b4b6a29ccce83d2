import { ManualClock } from '@quorate/base/testing';
import { Account, CallMemory } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { MemberMemory, memorySizes } from './member-memory.ts';

const megabytes = (bytes: number): number => Math.round(bytes / 1e6);

test.for([
  { limit: 256, response: 52, list: 78 },
  { limit: 512, response: 137, list: 206 },
  { limit: 1_000, response: 300, list: 450 },
])('a single call may use much of the free memory of a $limit MB limit', ({ limit, response, list }) => {
  const { responseBytesMax, listBytesMax } = memorySizes(limit * 1e6, 70e6);
  expect([responseBytesMax, listBytesMax].map(megabytes)).toEqual([response, list]);
});

test('the buffers of a member whose application leaves it 256 MB are those of a 256 MB limit', () => {
  const { logWindowBytes, stagedBytes, backlogBytes, requestBytes, responseBytes } = memorySizes(256e6);
  const buffers = { logWindowBytes, stagedBytes, backlogBytes, requestBytes, responseBytes };
  expect(memorySizes(1_000e6, 744e6 + 100e6)).toMatchObject(buffers);
});

test('ordinary calls fit in a process that has no memory left', () => {
  const { requestBytes, responseBytesMax, writeBytes } = memorySizes(1_000e6, 1_100e6);
  expect(Math.min(requestBytes, responseBytesMax, writeBytes)).toBeGreaterThan(3e6);
});

function measured() {
  const clock = new ManualClock();
  let usedBytes = 70e6;
  const memory = new MemberMemory(clock, { limitBytes: 1_000e6, usedBytes: () => usedBytes });
  const freeAfter = (seconds: number, usedMegabytes: number): number => {
    usedBytes = usedMegabytes * 1e6;
    for (let i = 0; i < seconds; i++) {
      clock.advance(1_000);
      memory.tick();
    }
    return megabytes(memory.sizes.freeBytes);
  };
  return { memory, freeAfter };
}

test('follows the memory of the application within a second', () => {
  const { memory, freeAfter } = measured();
  expect([freeAfter(1, 800), megabytes(memory.budget.sizes.listBytesMax), freeAfter(1, 300)]).toEqual([200, 140, 700]);
});

test('a write may take most of the memory that is free right now', () => {
  let usedBytes = 100e6;
  const memory = new MemberMemory(new ManualClock(), { limitBytes: 256e6, usedBytes: () => usedBytes });
  usedBytes = 200e6;
  expect([memory.sizes.writeBytes, memory.measureWriteBytes()].map(megabytes)).toEqual([140, 50]);
});

test('does not count the garbage of its own calls, unless that memory stays in use', () => {
  const { memory, freeAfter } = measured();
  freeAfter(1, 400);
  const call = new CallMemory(new Account(memory.budget, false, () => {}), false);
  call.tryReserve(100e6);
  call.close();
  expect([freeAfter(3, 600), freeAfter(300, 600)]).toEqual([600, 400]);
});

test('does not count the garbage of entries that no call on this member proposed', () => {
  const { memory, freeAfter } = measured();
  freeAfter(1, 400);
  memory.applied(30e6, 30);
  expect([freeAfter(1, 460), freeAfter(300, 460)]).toEqual([600, 540]);
});

test('counts the tombstones of a delete, which stay in use, but not its garbage', () => {
  const { memory, freeAfter } = measured();
  freeAfter(1, 400);
  memory.applied(100, 125_000);
  expect(freeAfter(1, 480)).toBe(536);
});

test('a thread takes its memory from the buffers, and lowers no limit that rejects a call', () => {
  const shrunk = {
    logWindowBytes: 12_875_000,
    stagedBytes: 1_609_375,
    backlogBytes: 6_437_500,
    requestBytes: 6_437_500,
  };
  expect(memorySizes(256e6, 0, undefined, true)).toEqual({ ...memorySizes(256e6), ...shrunk });
});

test.for([
  { hasThread: false, resting: 100, used: 250, largest: 52 },
  { hasThread: false, resting: 220, used: 220, largest: 34 },
  { hasThread: true, resting: 100, used: 190, largest: 52 },
  { hasThread: true, resting: 100, used: 236, largest: 19 },
  { hasThread: true, resting: 100, used: 256, largest: 12 },
])('a whole response fits in the memory that is free: %o', ({ hasThread, resting, used, largest }) => {
  let usedBytes = resting * 1e6;
  const memory = new MemberMemory(new ManualClock(), { limitBytes: 256e6, usedBytes: () => usedBytes, hasThread });
  usedBytes = used * 1e6;
  const sizes = Array.from({ length: megabytes(memory.idleResponseBytesMax) }, (_, i) => i + 1);
  expect(sizes.findLast((size) => memory.fitsWholeResponse(size * 1e6))).toBe(largest);
});

test.for([
  { rows: 100_000, used: 230, collections: [5] },
  { rows: 100_000, used: 150, collections: [] },
  { rows: 10_000, used: 230, collections: [] },
])('collects once after a large write that leaves little memory: %o', ({ rows, used, collections }) => {
  const clock = new ManualClock();
  const startedMs = clock.nowMs();
  const seconds: number[] = [];
  const collect = (): void => void seconds.push((clock.nowMs() - startedMs) / 1_000);
  const memory = new MemberMemory(clock, { limitBytes: 256e6, usedBytes: () => used * 1e6, collect });
  memory.applied(100, rows);
  for (let i = 0; i < 20; i++) {
    clock.advance(1_000);
    memory.tick();
  }
  expect(seconds).toEqual(collections);
});
