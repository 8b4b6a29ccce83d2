import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { delayMsMax, EventBatcher } from './event-batcher.ts';

/** A stream whose watchers all receive one event per revision. The event is its revision. */
function stream(watcherCount: number, keyOf = (_id: number) => 'key') {
  const clock = new ManualClock();
  const responses: { watchId: bigint; revision: number; events: number[] }[] = [];
  const state = { revision: 0, isFull: false };
  const batcher = new EventBatcher(clock, (watchId, { revision, events }) => {
    responses.push({ watchId, revision, events: events.map((event) => event.readUInt32BE()) });
    return !state.isFull;
  });
  const write = (eventBytes = 4): boolean => {
    const event = Buffer.alloc(eventBytes);
    event.writeUInt32BE(++state.revision);
    const batch = { revision: state.revision, events: [event] };
    const add = (_: unknown, id: number): boolean => batcher.add({ id: BigInt(id), key: keyOf(id) }, batch);
    return Array.from({ length: watcherCount }, add).every(Boolean);
  };
  const eventsOf = (id: number): number[][] =>
    responses.filter(({ watchId }) => watchId === BigInt(id)).map(({ events }) => events);
  return { clock, batcher, state, responses, write, eventsOf };
}

test('sends each revision immediately below 2,500 responses/s', () => {
  const { clock, write, responses } = stream(100);
  for (let revision = 1; revision <= 20; revision++) {
    write();
    expect(responses).toHaveLength(100 * revision);
    clock.advance(40);
  }
});

test('never delays a stream on which each revision has one watcher', () => {
  const { write, responses } = stream(1);
  for (let i = 0; i < 1_000; i++) write();
  expect(responses).toHaveLength(1_000);
});

test('never delays transactions that reach the watchers of different keys', () => {
  const { write, responses } = stream(100, (id) => `lock-${id}`);
  for (let i = 0; i < 10; i++) write();
  expect(responses).toHaveLength(1_000);
});

test('combines the revisions of a busy stream', () => {
  const { clock, write, eventsOf } = stream(100);
  for (let i = 0; i < 6; i++) write();
  expect(eventsOf(99)).toEqual([[1], [2]]);
  clock.advance(delayMsMax);
  expect(eventsOf(99)).toEqual([[1], [2], [3, 4, 5, 6]]);
});

test('stops delaying a writer that waits for its events', () => {
  const { clock, write, eventsOf } = stream(100);
  for (let i = 0; i < 3; i++) write();
  clock.advance(delayMsMax);
  for (let i = 0; i < 3; i++) write();
  expect(eventsOf(0)).toEqual([[1], [2], [3], [4], [5], [6]]);
});

test('sends large events early, and reports a full stream', () => {
  const { write, state, eventsOf } = stream(100);
  for (let i = 0; i < 3; i++) write();
  state.isFull = true;
  expect(write(10_000)).toBe(false);
  expect(eventsOf(0).flat()).toEqual([1, 2, 3, 4]);
});

test('every watcher receives each event once and in order, within the maximum delay', () => {
  const step = fc.record({ pauseMs: fc.nat(3), eventBytes: fc.constantFrom(4, 4, 9_000), flushes: fc.nat(9) });
  fc.assert(
    fc.property(fc.integer({ min: 1, max: 120 }), fc.array(step, { maxLength: 30, size: 'max' }), (count, steps) => {
      const { clock, batcher, write, responses, eventsOf } = stream(count);
      for (const { pauseMs, eventBytes, flushes } of steps) {
        write(eventBytes);
        if (flushes === 0) batcher.flush();
        clock.advance(pauseMs);
      }
      clock.advance(delayMsMax);
      for (const id of [0, count - 1]) expect(eventsOf(id).flat()).toEqual(steps.map((_, i) => i + 1));
      const headers = responses.map(({ revision }) => revision);
      expect(headers).toEqual(headers.toSorted((a, b) => a - b));
      expect(responses.every(({ revision, events }) => events.at(-1)! <= revision)).toBe(true);
    }),
    { numRuns: 40 },
  );
});
