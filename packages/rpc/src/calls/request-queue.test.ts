import { expect, test } from 'vitest';
import { RequestQueue } from './request-queue.ts';

/** A service that records its calls and runs `onRequest` for each request. */
function served({ onRequest = () => {} }: { readonly onRequest?: (queue: RequestQueue<number>) => void } = {}) {
  const told: (number | 'end')[] = [];
  const call = { isOver: false };
  const queue = new RequestQueue<number>(() => call.isOver);
  queue.onEnd(() => told.push('end'));
  queue.onMessage((request) => {
    told.push(request);
    onRequest(queue);
  });
  return { queue, told, call };
}

test('queues requests while paused and signals the end after the last one', () => {
  const { queue, told } = served();
  queue.push(1);
  queue.pause();
  queue.push(2);
  queue.push(3);
  queue.end();
  expect(told).toEqual([1]);
  queue.resume();
  expect(told).toEqual([1, 2, 3, 'end']);
});

test('does not deliver reentrantly when a handler pauses and resumes', () => {
  const depths: number[] = [];
  let depth = 0;
  const { queue, told } = served({
    onRequest: (requests) => {
      depths.push(++depth);
      requests.pause();
      requests.resume();
      if (told.length < 3) requests.push(told.length + 1);
      depth--;
    },
  });
  queue.push(1);
  expect(told).toEqual([1, 2, 3]);
  expect(depths).toEqual([1, 1, 1]);
});

test('delivers nothing after the call has ended', () => {
  const { queue, told, call } = served();
  queue.pause();
  queue.push(1);
  queue.end();
  call.isOver = true;
  queue.resume();
  expect(told).toEqual([]);
});
