import { SeededRandom } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { RpcError } from '@quorate/client';
import { Calls } from '@quorate/client/internal';
import { OpenSessionResponse, openSessionMethod, Status, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { failingChannel, MovableChannel } from './movable-channel.ts';

const { put, range } = services.kv.methods;
const key = Buffer.from('key');

test('all calls fail with the same error when a takeover outlasts them', async () => {
  const clock = new ManualClock();
  const channel = new MovableChannel(clock);
  const calls = Calls.embedded(channel, { clock, random: new SeededRandom(1) });
  const advance = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 100) {
      await new Promise(setImmediate);
      clock.advance(100);
    }
  };
  const outcomeOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);
  const beforeAnyOwner = outcomeOf(calls.unary(range, { key }));
  await advance(11_000);

  const reset = new RpcError({ status: Status.UNAVAILABLE, details: 'read ECONNRESET', endpoint: '', sent: true });
  const session = OpenSessionResponse.encode(OpenSessionResponse.create({ session: 1, ttlMs: 60_000 }));
  channel.moveTo({
    ...failingChannel(() => reset),
    unary: async (path) => {
      if (path === openSessionMethod.path) return session;
      channel.moveTo(undefined);
      throw reset;
    },
  });
  const interruptedWrite = outcomeOf(calls.unary(put, { key }));
  await advance(500);
  const laterRead = outcomeOf(calls.unary(range, { key }));
  await advance(11_000);

  const error = { status: Status.UNAVAILABLE, details: 'no member is available yet' };
  expect(await Promise.all([beforeAnyOwner, interruptedWrite, laterRead])).toMatchObject([
    { ...error, sent: false },
    { ...error, sent: true },
    { ...error, sent: false },
  ]);
});
