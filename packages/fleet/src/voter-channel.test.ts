import { ManualClock } from '@quorate/base/testing';
import { RpcError } from '@quorate/client';
import type { Channel } from '@quorate/client/internal';
import { kvErrors, Status, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { VoterChannel } from './voter-channel.ts';

const quotaText = kvErrors.noSpace.message;
const diskText = `${quotaText}: the disk of the data directory is full`;

/** Connects to three voters, which reject each write with `details`. A put resolves with the voter that got it. */
function spareWith(details: string): { clock: ManualClock; put: () => Promise<string> } {
  const clock = new ManualClock();
  const open = ({ url }: { readonly url: string }): Channel => {
    const error = new RpcError({ status: Status.RESOURCE_EXHAUSTED, details, endpoint: url, sent: true });
    const parts = { isConnected: true, connect: async () => {}, close: () => {}, unary: () => Promise.reject(error) };
    return parts as unknown as Channel;
  };
  const voters = new VoterChannel(open, { below: () => 0 } as never, clock);
  voters.update(
    7n,
    ['a', 'b', 'c'].map((url, i) => ({ id: BigInt(i + 1), url })),
  );
  const put = async (): Promise<string> => {
    await voters.connect(1_000, undefined);
    const attempt = { timeoutMs: undefined, signal: undefined, metadata: {} };
    return voters
      .unary(services.kv.methods.put.path, Buffer.alloc(0), attempt)
      .then(String, (error: RpcError) => error.endpoint);
  };
  return { clock, put };
}

test('leaves a voter whose disk is full, at most once per second', async () => {
  const { clock, put } = spareWith(diskText);
  const early = [await put(), await put(), await put()];
  clock.advance(1_000);
  expect([...early, await put(), await put()]).toEqual(['a', 'b', 'b', 'b', 'c']);
});

test('sends no write to another voter while one is in flight', async () => {
  const { put } = spareWith(diskText);
  const first = put();
  const slow = Promise.resolve().then(put);
  await Promise.all([first, slow]);
  expect([await first, await slow, await put()]).toEqual(['a', 'a', 'b']);
});

test('stays with its voter when the quota of the cluster is exhausted', async () => {
  const { put } = spareWith(quotaText);
  expect([await put(), await put()]).toEqual(['a', 'a']);
});
