/** The calls of an embedded handle, over a channel to scripted handlers. */
import { SeededRandom, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { CallOptions } from '@quorate/client';
import { Calls } from '@quorate/client/internal';
import {
  KvError,
  type KvErrorCode,
  kvService,
  OpenSessionResponse,
  openSessionMethod,
  RangeResponse,
} from '@quorate/proto';
import { type Reply, type ServerCall, type ServiceMethod, serviceHandlers } from '@quorate/rpc';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Credentials } from '../auth/access.ts';
import { identifiedWrites } from './identified-writes.ts';
import { MemberChannel } from './member-channel.ts';

const { put, range } = kvService.methods;

interface Received {
  readonly key: string;
  readonly call: ServerCall & Credentials;
  readonly reply: Reply<unknown>;
}

/** Creates a member that passes each put and range to `serve`, which by default never responds. */
function setUp(serve: (received: Received) => void = () => {}, usesRequestIds = false) {
  const clock = new ManualClock(0);
  const received: Received[] = [];
  const handler = ({ key }: { key: Buffer }, call: ServerCall, reply: Reply<never>): void => {
    received.push({ key: String(key), call, reply: reply as Reply<unknown> });
    serve(received.at(-1)!);
  };
  const open = (_request: unknown, _call: unknown, reply: Reply<unknown>): void =>
    reply.ok(OpenSessionResponse.create({ session: 5, ttlMs: 60_000 }));
  const kv = serviceHandlers(kvService, { put: handler, range: handler });
  const methods = [
    ...kv,
    ...identifiedWrites(kv),
    { ...openSessionMethod, kind: 'unary', handler: open } as ServiceMethod,
  ];
  const channel = new MemberChannel(methods, { clock, logger: silentLogger, usesRequestIds });
  return { clock, channel, received, calls: Calls.embedded(channel, { clock, random: new SeededRandom(1) }) };
}

/** Creates a member that fails calls with `code` until `untilMs`, except for the key `local`. */
function failing(code: KvErrorCode, untilMs: number, usesRequestIds = false) {
  const member = setUp(({ key, reply }) => {
    if (member.clock.nowMs() < untilMs && key !== 'local') reply.fail(new KvError(code));
    else reply.encoded(Buffer.alloc(0));
  }, usesRequestIds);
  const outcomeOf = (method: typeof put | typeof range, options: CallOptions): Promise<unknown> => {
    const call = member.calls.unary(method as typeof put, {}, options);
    return member.clock.settle(
      call.then(
        () => 'ok',
        (error: KvError) => error.code ?? error.message,
      ),
    );
  };
  return { ...member, outcomeOf };
}

describe('without a quorum', () => {
  test.each(['noLeader', 'timeout'] as const)('a call without options fails at its first %s', async (code) => {
    const { outcomeOf, received } = failing(code, 1);
    expect([await outcomeOf(range, {}), await outcomeOf(put, {}), received.length]).toEqual([code, code, 2]);
  });

  test("a read with a timeout, and a write with retry: 'always', wait for one", async () => {
    // That is longer than a Client retries, by time and by attempts.
    expect(await failing('noLeader', 90_000).outcomeOf(range, { timeoutMs: 91_000 })).toBe('ok');
    expect(await failing('timeout', 90_000).outcomeOf(put, { retry: 'always' })).toBe('ok');
  });

  test('a read backs off until its timeout, whose error names the last failure', async () => {
    const { outcomeOf, received } = failing('noLeader', Number.POSITIVE_INFINITY);
    expect(await outcomeOf(range, { timeoutMs: 1_000 })).toMatch(/^context deadline exceeded: .*no leader$/);
    expect(received.length).toBeLessThanOrEqual(8);
  });

  test('a call that is backing off does not delay one that the member can serve', async () => {
    const { calls, clock } = failing('noLeader', Number.POSITIVE_INFINITY);
    void calls.unary(put, {}, { retry: 'always' });
    await clock.run(5_000);
    expect(await calls.unary(range, { key: Buffer.from('local') })).toMatchObject({ count: 0 });
  });

  test('a write is retried under its request ID, for at most ten seconds', async () => {
    const { outcomeOf, received, clock } = failing('timeout', 12_000, true);
    expect(await outcomeOf(put, {})).toBe('timeout');
    expect(clock.nowMs()).toBeLessThanOrEqual(10_000);
    expect(received.map(({ call }) => call.requestId)).toMatchObject(
      received.map((_, attempt) => ({ sequence: 1, attempt })),
    );
    expect(await outcomeOf(put, {})).toBe('ok');
  });

  test('a write in an open session has a request ID from its first attempt', async () => {
    const { calls, outcomeOf, received, clock } = failing('timeout', 1, true);
    await clock.settle(calls.unary(put, { key: Buffer.from('local') }));
    expect(await outcomeOf(put, {})).toBe('ok');
    expect(received.slice(1).map(({ call }) => call.requestId)).toMatchObject([
      { sequence: 2, attempt: 0 },
      { sequence: 2, attempt: 1 },
    ]);
  });
});

test('retries a read that a leader change has interrupted', async () => {
  expect(await failing('leaderChanged', 100).outcomeOf(range, {})).toBe('ok');
});

test('stopping cancels exactly the unfinished calls, which fail with the reason of the handle', async () => {
  await fc.assert(
    fc.asyncProperty(fc.uniqueArray(fc.nat(19)), async (finished) => {
      const { calls, channel, received } = setUp();
      const outcomes = Array.from({ length: 20 }, () => calls.unary(range, {}).then(() => 'ok', String));
      for (const at of finished) received[at]!.reply.ok(RangeResponse.create());
      channel.stop();
      calls.close(() => 'fatal');
      const isFinished = outcomes.map((_, at) => finished.includes(at));
      expect(await Promise.all(outcomes)).toEqual(isFinished.map((is) => (is ? 'ok' : 'fatal')));
      expect(received.map(({ call }) => !call.cancelled)).toEqual(isFinished);
    }),
  );
});
