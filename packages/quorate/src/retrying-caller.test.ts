import { ManualClock } from '@quorate/base/testing';
import { type CallOptions, RpcError } from '@quorate/client';
import {
  InternalRaftRequest,
  KvError,
  kvService,
  OpenSessionResponse,
  openSessionMethod,
  type PutRequest,
  PutResponse,
  RangeResponse,
} from '@quorate/proto';
import type { Reply, ServiceMethod } from '@quorate/rpc';
import type { Credentials } from '@quorate/server';
import { expect, test } from 'vitest';
import { RetryingCaller } from './retrying-caller.ts';

const { put, range } = kvService.methods;

/** Creates a member that rejects reads with noLeader for the given time. */
function reads(leaderlessMs: number) {
  const clock = new ManualClock();
  const untilMs = clock.nowMs() + leaderlessMs;
  let calls = 0;
  const handler = (_request: unknown, _call: unknown, reply: Reply<unknown>): void => {
    calls++;
    if (clock.nowMs() < untilMs) reply.fail(new KvError('noLeader'));
    else reply.ok(RangeResponse.create({ count: 7 }));
  };
  const caller = new RetryingCaller(clock, [{ ...range, kind: 'unary', handler } as unknown as ServiceMethod]);
  const outcomeOf = async (options: CallOptions): Promise<unknown> => {
    let outcome: unknown;
    const settled = caller.unary(range, {}, options).then(
      ({ count }) => (outcome = count),
      (error: unknown) => (outcome = error),
    );
    for (let i = 0; i < 100 && outcome === undefined; i++) {
      clock.advance(50);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await settled;
    return outcome;
  };
  return { outcomeOf, calls: () => calls };
}

test('retries a read until there is a leader', async () => {
  const { outcomeOf, calls } = reads(600);
  expect(await outcomeOf({ timeoutMs: 5_000 })).toBe(7);
  // At 0, 50, 150, 350 and 750 ms.
  expect(calls()).toBe(5);
});

test('backs off between immediate rejections until the read times out', async () => {
  const { outcomeOf, calls } = reads(Number.POSITIVE_INFINITY);
  const outcome = await outcomeOf({ timeoutMs: 1_000 });
  expect(outcome).toBeInstanceOf(RpcError);
  expect(outcome).toMatchObject({ status: 4, message: expect.stringContaining('no leader') });
  expect(calls()).toBeLessThanOrEqual(5);
});

test.for(['proposed', 'waiting'])('retries a %s write under its ID, with its original value', async (state) => {
  const clock = new ManualClock();
  const seen: string[] = [];
  const open = (_request: unknown, _call: unknown, reply: Reply<unknown>): void =>
    reply.ok(OpenSessionResponse.create({ session: 5, ttlMs: 60_000 }));
  const write = (request: PutRequest, call: Credentials, reply: Reply<unknown>): void => {
    const requestId = call.requestId!;
    if (state === 'proposed') call.proposed!(InternalRaftRequest.encode(InternalRaftRequest.create({ put: request })));
    seen.push(`${request.value} ${requestId.sequence}.${requestId.attempt}`);
    if (requestId.attempt === 0) reply.fail(new KvError('timeout'));
    else reply.ok(PutResponse.create());
  };
  const methods = [
    { ...openSessionMethod, handler: open },
    { ...put, handler: write },
  ];
  const caller = new RetryingCaller(clock, methods as unknown as ServiceMethod[], true);
  for (const text of ['a', 'b']) {
    const value = Buffer.from(text);
    const response = caller.unary(put, { value });
    value.fill('?');
    await new Promise((resolve) => setImmediate(resolve));
    clock.advance(50);
    await response;
  }
  expect(seen).toEqual(['a 1.0', 'a 1.1', 'b 2.0', 'b 2.1']);
});
