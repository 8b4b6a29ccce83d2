import { Deferred } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import type { Attempt } from '@quorate/client/internal';
import { kvService, Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import { failingChannel } from './movable-channel.ts';
import { OrderedChannel } from './ordered-channel.ts';

test('after a move, writes wait for those in flight, within their own limits, and reads do not', async () => {
  const clock = new ManualClock();
  const channel = new OrderedChannel(clock);
  const call = (method: 'put' | 'range', name: string, limits: Partial<Attempt> = {}): Promise<unknown> => {
    const attempt = { timeoutMs: undefined, signal: undefined, metadata: {}, ...limits };
    return channel.unary(kvService.methods[method].path, Buffer.from(name), attempt).catch((error: unknown) => error);
  };
  const first = new Deferred<Buffer>();
  channel.moveTo({ ...failingChannel(Error), unary: () => first.promise });
  void call('put', 'first');
  const sent: string[] = [];
  const unary = async (_path: string, request: Buffer, { timeoutMs }: Attempt): Promise<Buffer> => {
    sent.push(`${request} ${timeoutMs}`);
    return request;
  };
  const inProcess = { call: unary };
  channel.moveTo({ ...failingChannel(Error), unary, inProcess });

  const expired = call('put', 'expired', { timeoutMs: 100 });
  const aborted = call('put', 'aborted', { signal: AbortSignal.abort('stop') });
  const others = [call('put', 'second', { timeoutMs: 500 }), call('put', 'third'), call('range', 'read')];
  await clock.run(200);
  expect(await expired).toMatchObject({ status: Status.DEADLINE_EXCEEDED, sent: false });
  expect([await aborted, sent, channel.inProcess]).toEqual(['stop', ['read undefined'], undefined]);

  first.reject(new Error('lost'));
  await Promise.all(others);
  expect([sent.slice(1), channel.inProcess]).toEqual([['second 300', 'third undefined'], inProcess]);
});
