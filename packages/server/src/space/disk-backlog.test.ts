/** How the queues of several connections share a disk's budget for writes in flight. */

import { ManualClock } from '@quorate/base/testing';
import { type InternalRaftRequest, KvError, PutRequest } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { RequestTimeout } from '../consensus/request-timeout.ts';
import type { Write, WriteCall } from './write.ts';
import { WriteQueues } from './write-queue.ts';

const timeoutMs = 7_000;

/** Returns a member's queues on a disk that admits one write after each measurement. */
function backloggedQueues(memory?: { ignores(): boolean; admits(write: Write): boolean }) {
  const clock = new ManualClock();
  const outcomes: string[] = [];
  const disk = {
    isBacklogged: true,
    check: () => {},
    reserve: () => {
      disk.isBacklogged = true;
      return undefined;
    },
  };
  const queues = new WriteQueues({
    clock,
    disk,
    memory,
    timeout: new RequestTimeout(clock, timeoutMs, 1_000),
    maxTxnOps: 128,
    access: { propose: (_call, { put }) => void outcomes.push(String(put!.key)) },
    proposals: { isBacklogged: false },
    leases: () => undefined,
    space: { admits: () => true, wait: () => {} },
    leadership: { timeoutError: () => new KvError('timeout') },
  });
  const put = (connection: string): void => {
    const request = { put: PutRequest.create({ key: Buffer.from(connection) }) } as InternalRaftRequest;
    const reply = { fail: (error: KvError) => outcomes.push(`${connection}: ${error.code}`) };
    queues.propose({ connection } as WriteCall, request, reply as unknown as Reply<unknown>);
  };
  return { clock, disk, outcomes, put };
}

test('connections take turns, and none times out while the disk makes progress', async () => {
  const { clock, disk, outcomes, put } = backloggedQueues();
  for (const connection of 'aaabbbccc') put(connection);
  for (let i = 0; i < 9; i++) {
    await clock.run(timeoutMs / 2);
    disk.isBacklogged = false;
  }
  await clock.run(100);
  expect(outcomes.join('')).toMatch(/^(bca){2}[abc]{3}$/);
});

test('a new write does not take the budget ahead of a connection whose turn it is', async () => {
  const { clock, disk, outcomes, put } = backloggedQueues();
  for (const connection of 'ab') put(connection);
  disk.isBacklogged = false;
  put('a');
  await clock.run(100);
  expect(outcomes).toEqual(['b']);
});

test('all writes time out during a lasting backlog, including one that waits for memory', async () => {
  const memory = {
    ignores: () => false,
    admits: (write: Write) => {
      write.isWaiting = true;
      return false;
    },
  };
  const { clock, disk, outcomes, put } = backloggedQueues(memory);
  disk.isBacklogged = false;
  put('a');
  disk.isBacklogged = true;
  for (const connection of 'ab') put(connection);
  await clock.run(timeoutMs - 100);
  expect(outcomes).toEqual([]);
  await clock.run(200);
  expect(outcomes).toEqual(['a: timeout', 'a: timeout', 'b: timeout']);
});
