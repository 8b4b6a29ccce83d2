/** The bounds of the read cache. The contract suite and the simulator check what it returns. */
import { ManualClock } from '@quorate/base/testing';
import { type InProcessChannel, valuesOnlyHeader } from '@quorate/client/internal';
import { KeyValue, kvService, RangeRequest, RangeResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { ReadBursts } from '../consensus/read-bursts.ts';
import { leaseMs } from '../consensus/read-lease.ts';
import { SharedIndexes } from '../consensus/shared-indexes.ts';
import { ReadCache } from './read-cache.ts';

const capacityBytes = 1024 * 1024;
const attempt = { signal: undefined, metadata: { [valuesOnlyHeader]: 'true' } };
const listener = { decode: RangeResponse.decode, succeeded: () => {}, failed: Promise.reject };

/** Returns a cache with a valid lease, whose member responds immediately. */
function setUp() {
  const clock = new ManualClock();
  const indexes = SharedIndexes.create(capacityBytes);
  indexes.lease = { sentMs: clock.nowMs(), sentWallMs: clock.wallMs() };
  const bursts = new ReadBursts(clock);
  let response: RangeResponse | undefined;
  let isHit = false;
  const channel: InProcessChannel = {
    call: async (_path, _request, _attempt, miss) => {
      isHit = false;
      if (response !== undefined) miss.succeeded(response);
    },
  };
  const cache = new ReadCache({ clock, channel, indexes, bursts, allocate: Buffer.allocUnsafe, onHit: () => {} });
  /** Returns whether a get is a hit. A miss stores nothing. */
  const hits = (key: string, timeoutMs?: number): boolean => {
    isHit = true;
    const request = RangeRequest.encode(RangeRequest.create({ key: Buffer.from(key) }));
    void cache.call(kvService.methods.range.path, request, { ...attempt, timeoutMs }, listener);
    return isHit;
  };
  /** Reads a key twice, and lets the member respond with a value of `valueBytes`. */
  const fill = (key: string, valueBytes: number): void => {
    const kv = KeyValue.create({ key: Buffer.from(key), value: Buffer.alloc(valueBytes) });
    response = RangeResponse.create({ kvs: [kv], count: 1 });
    hits(key);
    hits(key);
    response = undefined;
    clock.advance(0);
  };
  return { clock, bursts, hits, fill };
}

test('passes on a get that is already past its deadline', () => {
  const { hits, fill } = setUp();
  fill('key', 1);
  expect([1, 0, -1].map((timeoutMs) => hits('key', timeoutMs))).toEqual([true, false, false]);
});

test('grows to its capacity, and then keeps only the newest records', () => {
  const { clock, hits, fill } = setUp();
  const valueBytes = 8_000;
  const keys = Array.from({ length: 500 }, (_, i) => `key ${i}`);
  for (const key of keys) fill(key, valueBytes);
  const kept = keys.filter((key) => {
    clock.advance(0);
    return hits(key);
  });
  expect(kept).toEqual(keys.slice(-kept.length));
  expect(kept.length * valueBytes).toBeLessThanOrEqual(capacityBytes);
  expect(kept.length * valueBytes).toBeGreaterThan(0.95 * capacityBytes);
});

test('does not store a record above 1/64 of its capacity', () => {
  const { hits, fill } = setUp();
  fill('fits', capacityBytes / 64 - 100);
  fill('too large', capacityBytes / 64);
  expect([hits('fits'), hits('too large')]).toEqual([true, false]);
});

test('sends gets to the member while the deferred hits hold 25% of its capacity', () => {
  const { clock, bursts, hits, fill } = setUp();
  const valueBytes = 10_000;
  fill('key', valueBytes);
  const deferredHits = (): number => {
    bursts.exhaust();
    const hitCount = Array.from({ length: 100 }, () => hits('key')).filter(Boolean).length;
    clock.advance(0);
    return hitCount;
  };
  const hitsMax = Math.ceil(capacityBytes / 4 / valueBytes);
  expect([deferredHits(), deferredHits()]).toEqual([hitsMax, hitsMax]);
});

test('is bypassed after a long run of misses, and recovers when a key repeats', () => {
  const { clock, hits, fill } = setUp();
  fill('key', 1);
  for (let i = 0; i < 70_000; i++) hits('other');
  const results = Array.from({ length: 100 }, () => hits('key'));
  clock.advance(0);
  expect(results[0]).toBe(false);
  expect(results.slice(32)).not.toContain(false);
});

test('has no hits once the member has not published for the duration of a lease', () => {
  const { clock, hits, fill } = setUp();
  fill('key', 1);
  clock.advance(leaseMs - 1);
  expect(hits('key')).toBe(true);
  clock.advance(1);
  expect(hits('key')).toBe(false);
});
