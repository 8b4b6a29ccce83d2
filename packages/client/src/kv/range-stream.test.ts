import { KeyValue, KvError, type RangeRequest, RangeResponse, ResponseHeader, Status } from '@quorate/proto';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Caller } from '../calls/caller.ts';
import { RpcError } from '../common/errors.ts';
import { VirtualClock } from '../testing/virtual-clock.ts';
import { Kv } from './kv.ts';

const dropped = new RpcError({
  status: Status.UNAVAILABLE,
  details: 'Connection dropped',
  endpoint: 'a:1',
  sent: true,
});
const keys = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];

/**
 * A member that sends one key per chunk, and whose streams break after the given numbers of chunks.
 * Every request rewrites all keys: their value is the revision.
 */
function kvOf(breaksAfter: readonly number[], compactedBelow = 0): Kv {
  const breaks = [...breaksAfter];
  let revision = 10;
  async function* serverStream(_method: unknown, request: RangeRequest) {
    const header = ResponseHeader.create({ revision: ++revision });
    const at = request.revision || revision;
    if (at < compactedBelow) throw new KvError('compacted');
    const found = keys.filter((key) => key >= String(request.key));
    const sent = request.countOnly ? [] : found.slice(0, request.limit || undefined);
    const breakAt = breaks.shift();
    for (const [i, key] of sent.entries()) {
      const kvs = [KeyValue.create({ key: Buffer.from(key), value: Buffer.from(String(at)) })];
      yield { rangeResponse: RangeResponse.create({ kvs }) };
      if (i + 1 === breakAt) throw dropped;
    }
    const more = !request.countOnly && sent.length < found.length;
    yield { rangeResponse: RangeResponse.create({ header, count: found.length, more }) };
  }
  const unary = async () => RangeResponse.create({ header: ResponseHeader.create({ revision }) });
  return new Kv({ clock: new VirtualClock(), unary, serverStream } as unknown as Caller);
}

async function read(chunks: AsyncIterable<RangeResponse>) {
  const all: RangeResponse[] = [];
  for await (const chunk of chunks) all.push(chunk);
  const { header, count, more } = all.at(-1)!;
  const pairs = all.flatMap(({ kvs }) => kvs.map(({ key, value }) => `${key}=${value}`));
  return { pairs, revision: header!.revision, count, more };
}

test('yields the same keys and totals at one revision, wherever its connection breaks', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.integer({ min: 1, max: 6 })), fc.nat(7), async (breaks, limit) => {
      const pairs = keys.slice(0, limit || undefined).map((key) => `${key}=10`);
      const whole = { pairs, revision: 10, count: 6, more: pairs.length < 6 };
      expect(await read(kvOf(breaks).getStream('k', { prefix: true, limit }))).toEqual(whole);
    }),
  );
});

test('resumes at the given revision', async () => {
  const { pairs } = await read(kvOf([2]).getStream('k', { prefix: true, revision: 7 }));
  expect(pairs).toEqual(keys.map((key) => `${key}=7`));
});

test('reads the current revision if the one that it chose was compacted', async () => {
  expect(await read(kvOf([], 11).getStream('k', { prefix: true }))).toMatchObject({ revision: 12, count: 6 });
});

test("does not resume with retry: 'never', or in another order than that of the keys", async () => {
  await expect(read(kvOf([2]).getStream('k', { prefix: true }, { retry: 'never' }))).rejects.toBe(dropped);
  await expect(read(kvOf([2]).getStream('k', { prefix: true, sortBy: 'MOD' }))).rejects.toBe(dropped);
});
