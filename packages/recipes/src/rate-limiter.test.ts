import { MiniCluster } from '@quorate/client/testing';
import { describe, expect, test } from 'vitest';
import { RateLimiter } from './rate-limiter.ts';

function setUp() {
  const cluster = new MiniCluster();
  const limiter = () => new RateLimiter(cluster.client(), 'logins', { points: 5, duration: 60 });
  const wallMs = cluster.clock.wallMs.bind(cluster.clock);
  const setClockError = (errorMs: number) => Object.assign(cluster.clock, { wallMs: () => wallMs() + errorMs });
  return { cluster, limiter, setClockError };
}

describe('a rate limiter', () => {
  test('shares one bucket between processes and refills it over time', async () => {
    const { cluster, limiter } = setUp();
    const limiters = [limiter(), limiter()];
    const responses = await Promise.all(Array.from({ length: 12 }, (_, i) => limiters[i % 2]!.consume('ada')));
    expect(responses.filter(({ isAllowed }) => isAllowed)).toHaveLength(5);
    expect(await limiters[0]!.consume('ben', 2)).toEqual({ isAllowed: true, remaining: 3, retryAfterMs: 0 });
    const rejected = await limiters[0]!.consume('ada');
    expect(rejected).toMatchObject({ isAllowed: false, remaining: 0 });
    expect(rejected.retryAfterMs).toBeGreaterThan(11_000);
    await cluster.clock.advance(rejected.retryAfterMs);
    const later = [await limiters[1]!.consume('ada'), await limiters[0]!.consume('ada')];
    expect(later.map(({ isAllowed }) => isAllowed)).toEqual([true, false]);
  });

  test('batches concurrent calls into one write, and rejects an empty bucket without a request', async () => {
    const { cluster, limiter } = setUp();
    const one = limiter();
    await Promise.all(Array.from({ length: 50 }, () => one.consume('ada')));
    expect(cluster.revision).toBeLessThanOrEqual(3);
    const callCount = cluster.network.seen.length;
    expect(await one.consume('ada')).toMatchObject({ isAllowed: false });
    expect(cluster.network.seen).toHaveLength(callCount);
  });

  test('batches concurrent calls for different keys and limiters into one read and one write', async () => {
    const cluster = new MiniCluster();
    const client = cluster.client();
    const limiters = ['a', 'b'].map((name) => new RateLimiter(client, name, { points: 5, duration: 60 }));
    const consumeAll = () => Promise.all(Array.from({ length: 50 }, (_, i) => limiters[i % 2]!.consume(`user-${i}`)));
    await cluster.clock.settle(consumeAll());
    cluster.network.seen.length = 0;
    expect(await cluster.clock.settle(consumeAll())).toMatchObject(Array(50).fill({ isAllowed: true, remaining: 3 }));
    expect(cluster.network.seen).toHaveLength(2);
  });

  test('refills a bucket on reset', async () => {
    const { limiter } = setUp();
    const one = limiter();
    await one.consume('ada', 5);
    expect(await one.consume('ada')).toMatchObject({ isAllowed: false });
    await one.reset('ada');
    expect(await one.consume('ada')).toMatchObject({ isAllowed: true, remaining: 4 });
  });

  test('peek reports the limit without consuming', async () => {
    const { cluster, limiter } = setUp();
    const one = limiter();
    expect(await one.peek('ada')).toEqual({ isAllowed: true, remaining: 5, retryAfterMs: 0 });
    await one.consume('ada', 4);
    const { revision } = cluster;
    expect(await one.peek('ada')).toEqual({ isAllowed: true, remaining: 1, retryAfterMs: 0 });
    expect(await one.peek('ada', 2)).toEqual({ isAllowed: false, remaining: 1, retryAfterMs: 12_000 });
    expect(cluster.revision).toBe(revision);
  });

  test.each(['consume', 'peek'] as const)(
    '%s is allowed after retryAfterMs when duration was longer',
    async (method) => {
      for (const duration of [61, 100, 108, 109, 86_400]) {
        const { cluster, limiter } = setUp();
        await new RateLimiter(cluster.client(), 'logins', { points: 1_000, duration }).consume('ada', 1_000);
        const { retryAfterMs } = await limiter()[method]('ada');
        expect(retryAfterMs).toBe(duration > 108 ? 12_000 : (duration - 48) * 1_000);
        cluster.clock.skip(retryAfterMs - 1);
        expect(await limiter()[method]('ada')).toEqual({ isAllowed: false, remaining: 0, retryAfterMs: 1 });
        cluster.clock.skip(1);
        expect(await limiter()[method]('ada')).toMatchObject({ isAllowed: true });
      }
    },
  );

  test('recovers from a time that a wrong clock stored', async () => {
    const { cluster, limiter, setClockError } = setUp();
    const one = limiter();
    setClockError(3_600_000);
    await one.consume('ada', 5);
    await one.consume('ada');
    setClockError(0);
    expect(await one.consume('ada')).toEqual({ isAllowed: false, remaining: 0, retryAfterMs: 12_000 });
    cluster.clock.skip(12_000);
    expect(await one.consume('ada')).toMatchObject({ isAllowed: true });
  });

  test('a host whose clock lags does not refill the bucket', async () => {
    const { cluster, limiter, setClockError } = setUp();
    await limiter().consume('ada', 5);
    const { state } = cluster;
    setClockError(-30_000);
    expect(await limiter().consume('ada')).toEqual({ isAllowed: false, remaining: 0, retryAfterMs: 42_000 });
    expect(cluster.state).toEqual(state);
  });

  test('every call honors its timeout and its signal', async () => {
    const { cluster, limiter } = setUp();
    const one = limiter();
    cluster.network.dropsRequest = () => true;
    const callAll = (limits: object) =>
      Promise.allSettled([one.consume('ada', 1, limits), one.peek('ada', 1, limits), one.reset('ada', limits)]);
    const late = await cluster.clock.settle(callAll({ timeoutMs: 100 }));
    expect(late).toMatchObject(Array(3).fill({ reason: { details: 'context deadline exceeded' } }));
    expect(await callAll({ signal: AbortSignal.abort('enough') })).toMatchObject(Array(3).fill({ reason: 'enough' }));
  });

  test('rejects a missing key and extra arguments, but accepts numeric ids and use as a callback', async () => {
    const { cluster, limiter } = setUp();
    const one = limiter();
    for (const key of [undefined, null, Number.NaN, { id: 7 }])
      await expect(one.consume(key as never)).rejects.toThrow('the key of a rate limiter must be a string');
    await expect(one.consume('ada', 1, {}, 5 as never)).rejects.toThrow('consume(key, points, options) got an');
    await expect(one.consume('ada', 1, { timeout: 5 } as never)).rejects.toThrow('it is called timeoutMs');
    await one.consume(7 as never);
    expect(Object.keys(cluster.state)).toEqual(['rate-limiter/logins/7']);
    await one.reset('7');
    expect(cluster.state).toEqual({});
  });

  test('rejects invalid options and point counts', async () => {
    const { cluster, limiter } = setUp();
    const make = (options: object) => () => new RateLimiter(cluster.client(), 'a', options as never);
    expect(make({ points: 5, durations: 60 })).toThrow('it is called duration');
    expect(make({ points: 0, duration: 60 })).toThrow('points must be a number above 0, not 0');
    await expect(limiter().consume('ada', 6)).rejects.toThrow('cannot consume 6 points: the limit is 5');
  });
});
