import { Batch, Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SendQueue } from './send-queue.ts';

const kilobyte = 1024;

function append(index: number, sizeBytes = 0): Message {
  const entries = sizeBytes === 0 ? [] : [{ type: 0, term: 1, index: index + 1, data: Buffer.alloc(sizeBytes) }];
  return Message.create({ type: MessageType.MSG_APP, index, entries });
}

function batchesOf(waiting: SendQueue): Message[][] {
  const batches: Message[][] = [];
  for (let batch = waiting.takeBatch(); batch.length > 0; batch = waiting.takeBatch()) batches.push(batch);
  return batches;
}

test('limits the encoded batch size, and sends a larger message alone', () => {
  const waiting = new SendQueue('log');
  const sizes = [200, 50, 50, 1_000, 10].map((size) => size * kilobyte);
  for (const [i, size] of sizes.entries()) waiting.add(append(i, size));
  const batches = batchesOf(waiting);
  expect(batches.map((batch) => batch.map(({ index }) => index))).toEqual([[0, 1], [2], [3], [4]]);
  const encoded = batches.map((messages) => Batch.encode({ hello: undefined, messages }).length);
  expect(Math.max(...encoded.filter((_, i) => i !== 2))).toBeLessThanOrEqual(256 * kilobyte);
  expect([waiting.count, waiting.sizeBytes]).toEqual([0, 0]);
});

test('drops all queued appends on overflow', () => {
  const waiting = new SendQueue('log');
  const megabyte = Buffer.alloc(1024 * kilobyte);
  const large = (index: number): Message => ({
    ...append(index),
    entries: Array.from({ length: 16 }, (_, i) => ({ type: 0, term: 1, index: i, data: megabyte })),
  });
  expect([1, 2, 3, 4].map((index) => waiting.add(large(index)))).toEqual([0, 0, 0, 4]);
  waiting.add(append(6));
  expect(batchesOf(waiting).map((batch) => batch.map(({ index }) => index))).toEqual([[6]]);
});

test('queues a single message of any size', () => {
  const waiting = new SendQueue('log');
  const entries = Array.from({ length: 100 }, () => ({
    type: 0,
    term: 1,
    index: 1,
    data: Buffer.alloc(kilobyte ** 2),
  }));
  expect(waiting.add({ ...append(1), entries })).toBe(0);
  expect(waiting.takeBatch()).toHaveLength(1);
});
