import { ManualClock } from '@quorate/base/testing';
import { KvError, kvService, type PutRequest, PutResponse } from '@quorate/proto';
import type { Reply, ServiceMethod } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { inFlightMax, QueueingCaller } from './queueing-caller.ts';

const { put } = kvService.methods;

/** A member that responds only when the test tells it to. */
function setUp() {
  const clock = new ManualClock();
  const given: { key: string; reply: Reply<unknown> }[] = [];
  const handler = ({ key }: PutRequest, _call: unknown, reply: Reply<unknown>): void => {
    given.push({ key: String(key), reply });
  };
  const caller = new QueueingCaller(clock, [{ ...put, kind: 'unary', handler } as unknown as ServiceMethod]);
  const begin = Array.from({ length: inFlightMax }, (_, i) => caller.unary(put, { key: Buffer.from(`${i}`) }));
  return { clock, caller, given, begin };
}

test('queues writes above the in-flight limit in order, and copies their buffers', async () => {
  const { caller, given, begin } = setUp();
  const key = Buffer.from('x');
  const late = caller.unary(put, { key });
  key.write('y');
  const last = caller.unary(put, { key });
  expect(given).toHaveLength(inFlightMax);
  given[7]!.reply.ok(PutResponse.create());
  given[8]!.reply.fail(new KvError('noSpace'));
  await Promise.allSettled([begin[7], begin[8]]);
  expect(given.slice(inFlightMax).map((one) => one.key)).toEqual(['x', 'y']);
  for (const { reply } of given.slice(inFlightMax)) reply.ok(PutResponse.create());
  await Promise.all([late, last]);
});

test('a queued write rejects on abort, on timeout, and when the member closes', async () => {
  const { clock, caller, given, begin } = setUp();
  const abort = new AbortController();
  const aborted = caller.unary(put, {}, { signal: abort.signal });
  const late = caller.unary(put, {}, { timeoutMs: 1_000 });
  const waiting = caller.unary(put, {});
  abort.abort(new Error('enough'));
  clock.advance(1_000);
  await expect(aborted).rejects.toThrow('enough');
  await expect(late).rejects.toThrow('context deadline exceeded');
  caller.close();
  caller.closed();
  await expect(waiting).rejects.toThrow('the member is closed');
  await Promise.allSettled(begin);
  expect(given).toHaveLength(inFlightMax);
});
