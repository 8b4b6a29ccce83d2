import { ManualClock } from '@quorate/base/testing';
import { RpcError } from '@quorate/client';
import { type BidiStream, type Channel, Mailbox, valuesOnlyHeader } from '@quorate/client/internal';
import { RangeResponse, Status, services } from '@quorate/proto';
import { ChangeFeed } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { AttachedChannel } from './attached-channel.ts';
import { encodeMessage, sharedPaths } from './shared-protocol.ts';

const { range } = services.kv.methods;
const attempt = { timeoutMs: undefined, signal: undefined, metadata: { [valuesOnlyHeader]: 'true' } };
const listener = { decode: RangeResponse.decode, succeeded: () => {}, failed: Promise.reject };

/** Attaches to an owner whose feed invalidates nothing. */
function attach() {
  const clock = new ManualClock();
  clock.advance(1_000);
  let bytes = Buffer.alloc(0);
  const append = (more: Uint8Array): void => {
    bytes = Buffer.concat([bytes, more]);
  };
  const feed = new ChangeFeed(clock, { name: 'feed', exists: () => true, append, revoke: () => {} });
  feed.flush(1);
  const read = (target: Uint8Array, position: number): boolean => bytes.copy(target, 0, position) > 0;
  const sizeBytes = vi.fn(() => bytes.length);
  const directory = { openChangeFile: () => ({ sizeBytes, read, close: () => {} }) };
  const renew = vi.fn(() => Promise.resolve(encodeMessage({ feed: 'feed' })));
  const get = vi.fn(() => Promise.resolve(RangeResponse.encode(RangeResponse.create())));
  const unary: Channel['unary'] = (path) => (path === sharedPaths.renewCache ? renew() : get());
  const events = new Mailbox<Buffer>();
  const bidiStream = (): BidiStream => ({ responses: events, send: () => {}, end: () => {}, cancel: () => {} });
  const connection: Partial<Channel> = { unary, bidiStream };
  const channel = new AttachedChannel(connection as Channel, { clock, capacityBytes: 65_536, directory });
  /** Lets time pass, and resolves with whether the next get is a hit. */
  const isHitAfter = async (delayMs: number, key = 'k'): Promise<boolean> => {
    clock.advance(delayMs);
    get.mockClear();
    const request = range.request.encode(range.request.create({ key: Buffer.from(key) }));
    await channel.readCache.call(range.path, request, attempt, listener);
    return get.mock.calls.length === 0;
  };
  return { clock, feed, events, channel, renew, sizeBytes, isHitAfter };
}

test('has hits for as long as the owner renews them, and for 400 ms after its last response', async () => {
  const { renew, isHitAfter } = attach();
  const hits: boolean[] = [];
  for (const delayMs of [0, 0, 200, 200, 200]) hits.push(await isHitAfter(delayMs));
  renew.mockReturnValue(new Promise(() => {}));
  for (const delayMs of [200, 199, 1]) hits.push(await isHitAfter(delayMs));
  expect(hits).toEqual([false, false, true, true, true, true, true, false]);
});

test('with a watch, sends the first get after each applied entry to the owner, behind its events', async () => {
  const { feed, events, channel, isHitAfter } = attach();
  const { responses } = channel.bidiStream(services.watch.methods.watch.path, attempt);
  for (let i = 0; i < 3; i++) await isHitAfter(0);
  feed.flush(2);
  expect([await isHitAfter(0), await isHitAfter(0)]).toEqual([false, true]);
  events.end();
  await responses.next();
  feed.flush(3);
  expect(await isHitAfter(1)).toBe(true);
});

test('checks the feed for every cached key, and once per millisecond for the others', async () => {
  const { sizeBytes, isHitAfter } = attach();
  await isHitAfter(0);
  for (const key of 'abc') await isHitAfter(0, key);
  expect(sizeBytes).toHaveBeenCalledTimes(1);
  expect([await isHitAfter(0, 'b'), await isHitAfter(1, 'c'), await isHitAfter(1, 'd')]).toEqual([true, true, false]);
  expect(sizeBytes).toHaveBeenCalledTimes(4);
});

test('does not serve a response that it stored before reading the change of its key', async () => {
  const { feed, isHitAfter } = attach();
  for (const key of 'ab') await isHitAfter(0, key);
  feed.invalidateAll(2);
  feed.flush(2);
  expect([await isHitAfter(0), await isHitAfter(0), await isHitAfter(0)]).toEqual([false, false, true]);
});

test('stops renewing once there are no gets', async () => {
  const { clock, renew, isHitAfter } = attach();
  await isHitAfter(0);
  clock.advance(10_000);
  expect(renew).toHaveBeenCalledOnce();
});

test('sends every get to the owner while renewals fail, and then caches again', async () => {
  const { renew, isHitAfter } = attach();
  const failure = new RpcError({ status: Status.UNAVAILABLE, details: '', endpoint: '', sent: true });
  renew.mockRejectedValue(failure);
  const hits: boolean[] = [];
  for (const delayMs of [0, 0, 200, 200]) hits.push(await isHitAfter(delayMs));
  expect(hits).toEqual([false, false, false, false]);
  renew.mockResolvedValue(encodeMessage({ feed: 'feed' }));
  for (const delayMs of [200, 0, 0]) await isHitAfter(delayMs);
  expect(await isHitAfter(0)).toBe(true);
});
