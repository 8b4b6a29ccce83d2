import { Batch, Message, MessageType } from '@quorate/proto';
import { expect, test } from 'vitest';
import { SendQueue } from './send-queue.ts';

const kilobyte = 1024;

function append(index: number, sizeBytes = 0): Message {
  const entries = sizeBytes === 0 ? [] : [{ type: 0, term: 1, index: index + 1, data: Buffer.alloc(sizeBytes) }];
  return Message.create({ type: MessageType.MSG_APP, index, entries });
}

function heartbeat(index: number): Message {
  return Message.create({ type: MessageType.MSG_HEARTBEAT, index });
}

function batchesOf(waiting: SendQueue): Message[][] {
  const batches: Message[][] = [];
  for (let batch = waiting.takeBatch(); batch.length > 0; batch = waiting.takeBatch()) batches.push(batch);
  return batches;
}

test('sends heartbeats, votes and responses before appends and proposals, in order within each queue', () => {
  const waiting = new SendQueue();
  const others = ['MSG_HEARTBEAT', 'MSG_VOTE', 'MSG_PRE_VOTE_RESP', 'MSG_APP_RESP', 'MSG_TIMEOUT_NOW'] as const;
  waiting.add([append(1, 9), append(2), Message.create({ type: MessageType.MSG_PROP, index: 3 })]);
  waiting.add(others.map((type, i) => Message.create({ type: MessageType[type], index: 4 + i })));
  expect(waiting.takeBatch().map(({ index }) => index)).toEqual([4, 5, 6, 7, 8, 1, 2, 3]);
  expect([waiting.count, waiting.sizeBytes]).toEqual([0, 0]);
});

test('limits the encoded batch size, and sends a larger message alone', () => {
  const waiting = new SendQueue();
  const sizes = [200, 50, 50, 1_000, 10].map((size) => size * kilobyte);
  waiting.add(sizes.map((size, i) => append(i, size)));
  waiting.add([heartbeat(9)]);
  const batches = batchesOf(waiting);
  expect(batches.map((batch) => batch.map(({ index }) => index))).toEqual([[9, 0, 1], [2], [3], [4]]);
  const encoded = batches.map((messages) => Batch.encode({ hello: undefined, messages }).length);
  expect(Math.max(...encoded.filter((_, i) => i !== 2))).toBeLessThanOrEqual(256 * kilobyte);
});

test('drops all queued appends on overflow, but keeps heartbeats', () => {
  const waiting = new SendQueue();
  const megabyte = Buffer.alloc(1024 * kilobyte);
  const large = (index: number): Message => ({
    ...append(index),
    entries: Array.from({ length: 16 }, (_, i) => ({ type: 0, term: 1, index: i, data: megabyte })),
  });
  expect(waiting.add([heartbeat(0), large(1), large(2), large(3)])).toBe(0);
  expect(waiting.add([large(4), heartbeat(5)])).toBe(4);
  waiting.add([append(6)]);
  expect(batchesOf(waiting).map((batch) => batch.map(({ index }) => index))).toEqual([[0, 5, 6]]);
});

test('queues a single message of any size', () => {
  const waiting = new SendQueue();
  const entries = Array.from({ length: 100 }, () => ({
    type: 0,
    term: 1,
    index: 1,
    data: Buffer.alloc(kilobyte ** 2),
  }));
  expect(waiting.add([{ ...append(1), entries }])).toBe(0);
  expect(waiting.takeBatch()).toHaveLength(1);
});
