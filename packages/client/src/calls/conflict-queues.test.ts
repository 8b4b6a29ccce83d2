import { expect, test } from 'vitest';
import { VirtualClock } from '../testing/virtual-clock.ts';
import { ConflictQueues, type Turn } from './conflict-queues.ts';

function setUp() {
  const clock = new VirtualClock();
  const queues = new ConflictQueues();
  const started: string[] = [];
  const take = async (name: string, keys: string, { signal = new AbortController().signal, of = queues } = {}) => {
    const turn: Turn = await of.take(keys, { clock, signal });
    started.push(name);
    return turn;
  };
  return { clock, queues, started, take };
}

test('serializes callers per key in FIFO order without blocking other keys', async () => {
  const { clock, queues, started, take } = setUp();
  const first = await take('first', 'ab');
  void take('second', 'bc');
  void take('third', 'c');
  void take('in a namespace', 'b', { of: queues.under('x/') });
  await clock.run(1);
  expect(started).toEqual(['first', 'in a namespace']);
  first.end();
  await clock.run(1);
  expect(started).toEqual(['first', 'in a namespace', 'second']);
});

test('an aborted waiter does not let later ones overtake the current holder', async () => {
  const { clock, started, take } = setUp();
  const abort = new AbortController();
  const first = await take('first', 'a');
  const leaving = take('leaving', 'a', { signal: abort.signal });
  void take('last', 'a');
  abort.abort(new Error('enough'));
  await expect(leaving).rejects.toThrow('enough');
  await clock.run(1);
  expect(started).toEqual(['first']);
  first.end();
  await clock.run(1);
  expect(started).toEqual(['first', 'last']);
});

test('a turn that is never ended expires', async () => {
  const { clock, started, take } = setUp();
  await take('waits for the other', 'a');
  void take('other', 'a');
  await clock.run(1_000);
  expect(started).toEqual(['waits for the other', 'other']);
});
