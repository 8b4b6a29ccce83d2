import { SeededRandom, sleep } from '@quorate/base';
import { Status } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import type { Client } from '../client.ts';
import { RpcError } from '../common/errors.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { atomically } from './atomically.ts';
import { jsonCodec } from './value-codec.ts';
import { ValueUpdates } from './value-updates.ts';

function setUp() {
  const cluster = new MiniCluster();
  return { cluster, client: cluster.client() };
}

/** Delays each request and each response of a client. */
function withLatency({ clock }: MiniCluster, client: Client, oneWayMs: number): Client {
  const unary = client.unary.bind(client);
  client.unary = async (method, request, call) => {
    await sleep(clock, oneWayMs);
    return unary(method, request, call).finally(() => sleep(clock, oneWayMs));
  };
  return client;
}

const plusOne = (count = 0): number => count + 1;

describe('Values.update', () => {
  test('batches concurrent updates into one write and returns each caller its own result', async () => {
    const { cluster, client } = setUp();
    const first = client.json.update<number>('n', plusOne);
    const others = Array.from({ length: 99 }, () => client.json.update<number>('n', plusOne));
    expect(await Promise.all([first, ...others])).toEqual(Array.from({ length: 100 }, (_, i) => i + 1));
    // The second write contains the updates that arrived during the first.
    expect([cluster.state, cluster.revision]).toEqual([{ n: '100' }, 3]);
  });

  test('batches by full key, through whichever namespace object the updates come', async () => {
    const { cluster, client } = setUp();
    const updates = Array.from({ length: 20 }, () => [
      client.namespace('ä/').namespace('b/').json.update('n', plusOne),
      client.namespace('ä/').json.update('b/n', plusOne),
      client.json.update('ä/b/n', plusOne),
      client.namespace('other/').json.update('n', plusOne),
    ]);
    await cluster.clock.settle(Promise.all(updates.flat()));
    expect([await client.json.get('ä/b/n'), await client.json.get('other/n'), cluster.revision]).toEqual([60, 20, 5]);
  });

  test('lets a change await an update of its key through another namespace object', async () => {
    const { cluster, client } = setUp();
    const initialize = (): Promise<number> => client.namespace('a/').json.update<number>('n', () => 10);
    const updated = client.json.update<number>('a/n', async (count) => (count ?? (await initialize())) + 1);
    expect([await cluster.clock.settle(updated), cluster.state]).toEqual([11, { 'a/n': '11' }]);
  });

  test('blocks only the namespace object whose change hangs', async () => {
    const { cluster, client } = setUp();
    const increment = (): Promise<number> => client.namespace('a/').json.update('n', plusOne);
    const before = [increment(), increment()];
    void client.json.update('a/n', () => new Promise(() => {}));
    void client.json.update('a/n', plusOne);
    expect(await cluster.clock.settle(Promise.all([...before, increment()]))).toEqual([1, 2, 3]);
  });

  test('does not delay an update for the slow changes of other namespace objects', async () => {
    const { cluster, client } = setUp();
    const slow = (count?: number): Promise<number> => sleep(cluster.clock, 400).then(() => plusOne(count));
    const others = [1, 2, 3].map(() => client.namespace('a/').json.update('n', slow));
    const fast = client.json.update('a/n', plusOne, { timeoutMs: 300 });
    const [first] = await cluster.clock.settle(Promise.all([fast, ...others]));
    expect([first, cluster.state]).toEqual([1, { 'a/n': '4' }]);
  });

  test('batches async changes of different namespace objects if they wait for no I/O', async () => {
    const { cluster, client } = setUp();
    const increment = (): Promise<number> => client.namespace('a/').json.update<number>('n', async (n) => plusOne(n));
    await cluster.clock.settle(Promise.all(Array.from({ length: 20 }, increment)));
    expect([cluster.state, cluster.revision]).toEqual([{ 'a/n': '20' }, 3]);
  });

  test.each([
    ['update', 'update'],
    ['update', 'atomically'],
    ['atomically', 'update'],
  ] as const)('retries a fast %s without waiting for slow calls of %s', async (fastKind, slowKind) => {
    const { cluster, client } = setUp();
    const increment = (kind: typeof fastKind, changeMs: number, timeoutMs?: number): Promise<unknown> => {
      const space = client.namespace('a/');
      const change = (count?: number): Promise<number> => sleep(cluster.clock, changeMs).then(() => plusOne(count));
      if (kind === 'update') return space.json.update('n', change, { timeoutMs });
      return atomically(space, async ({ json }) => json.put('n', await change(await json.get<number>('n'))), {
        timeoutMs,
      });
    };
    const slow = Array.from({ length: 6 }, () => increment(slowKind, 400));
    const fast = [1, 2].map(() => sleep(cluster.clock, 550).then(() => increment(fastKind, 10, 200)));
    await cluster.clock.settle(Promise.all([...slow, ...fast]));
    expect(cluster.state).toEqual({ 'a/n': '8' });
  });

  test('does not delay an update by a round trip for each slow change ahead of it', async () => {
    const { cluster, client } = setUp();
    withLatency(cluster, client, 10);
    const slow = (count?: number): Promise<number> => sleep(cluster.clock, 400).then(() => plusOne(count));
    const others = Array.from({ length: 10 }, () => client.namespace('a/').json.update('n', slow));
    const fast = client.json.update('a/n', plusOne, { timeoutMs: 100 });
    const [first] = await cluster.clock.settle(Promise.all([fast, ...others]));
    expect([first, cluster.state]).toEqual([1, { 'a/n': '11' }]);
  });

  test('applies slow changes exactly once, and in the order of each namespace object', () => {
    const delayMs = fc.constantFrom(0, 0, 600, 2_500);
    const plans = fc.array(fc.record({ handle: fc.nat(2), pauseMs: delayMs, changeMs: delayMs }), { minLength: 1 });
    return fc.assert(
      fc.asyncProperty(plans, async (plan) => {
        const { cluster, client } = setUp();
        const { clock } = cluster;
        const handles = [0, 1, 2].map(() => client.namespace('a/').json);
        const updates: Promise<number[]>[] = [];
        for (const [i, { handle, pauseMs, changeMs }] of plan.entries()) {
          if (pauseMs > 0) await clock.settle(sleep(clock, pauseMs));
          const append = (list: number[] = []): Promise<number[]> => sleep(clock, changeMs).then(() => [...list, i]);
          updates.push(handles[handle]!.update('list', append));
        }
        const results = await clock.settle(Promise.all(updates));
        const stored = (await client.json.get<number[]>('a/list'))!;
        const byHandle = (a: number, b: number): number => plan[a]!.handle - plan[b]!.handle;
        expect([...stored].sort(byHandle)).toEqual([...plan.keys()].sort(byHandle));
        expect(results).toEqual(plan.map((_, i) => stored.slice(0, stored.indexOf(i) + 1)));
      }),
    );
  });

  test('gives each caller its own codec, and its own name of the key in errors', async () => {
    const { client } = setUp();
    await client.text.put('a/n', 'text');
    const outcomes = await Promise.allSettled([
      client.json.update('a/n', plusOne),
      client.namespace('a/').json.update('n', plusOne),
      client.text.update('a/n', (text) => `${text}!`),
    ]);
    expect(outcomes).toMatchObject([{ reason: { key: 'a/n' } }, { reason: { key: 'n' } }, { value: 'text!' }]);
  });

  test('passes the timeout of the caller to every call', async () => {
    const { client } = setUp();
    const unary = client.unary.bind(client);
    const given: unknown[] = [];
    client.unary = (method, request, call) => {
      given.push(call?.timeoutMs);
      return unary(method, request, call);
    };
    await client.json.update('n', plusOne, { timeoutMs: 60_000, ttl: 60 });
    // The read, the lease grant and the transaction.
    expect(given).toEqual([60_000, 60_000, 60_000]);
  });

  test('batching across keys does not replace the timeout of the client with that of another key', async () => {
    const { cluster } = setUp();
    const updates = new ValueUpdates(cluster.client({ timeoutMs: 500 }), jsonCodec, { batchesKeys: true });
    cluster.network.dropsRequest = () => true;
    const failed: string[] = [];
    updates.update('patient', () => 1, { timeoutMs: 60_000 }).catch(() => failed.push('patient'));
    updates.update('default', () => 1, {}).catch(() => failed.push('default'));
    await cluster.clock.run(1_000);
    expect(failed).toEqual(['default']);
  });

  test('a short timeout of one update does not apply to the others in its batch', async () => {
    const { cluster, client } = setUp();
    const slow = withLatency(cluster, client, 10);
    const updates = [{}, { timeoutMs: 1 }, {}].map((options) => slow.json.update<number>('n', plusOne, options));
    const outcomes = await cluster.clock.settle(Promise.allSettled(updates));
    expect(outcomes).toMatchObject([{ value: 1 }, { status: 'rejected' }, { value: 2 }]);
    expect(cluster.network.seen.filter(({ attempt }) => attempt.timeoutMs === 1)).toEqual([]);
  });

  test.each([
    { latenciesMs: [1, 2, 2], options: {} },
    // Each of the 16 attempts before a claim also grants and revokes the lease for the TTL.
    { latenciesMs: [1, 2, 2], options: { ttl: 60 }, roundTripsMax: 70 },
    { latenciesMs: [1, 1, 2, 3, 20], options: {} },
    { latenciesMs: [100, 150, 150], options: {} },
    { latenciesMs: [100, 100], options: { ttl: 60 } },
    { latenciesMs: [350, 450], options: { ttl: 600 } },
    { latenciesMs: [1_000, 1_500, 1_500], options: {} },
  ])('no writer of a hot key starves: %o', async ({ latenciesMs, options, roundTripsMax = 40 }) => {
    const cluster = new MiniCluster();
    const { clock } = cluster;
    const slowestRoundTripMs = 2 * Math.max(...latenciesMs);
    const untilMs = 2 * roundTripsMax * slowestRoundTripMs;
    const results: number[] = [];
    const writers = latenciesMs.map(async (latencyMs) => {
      const { json } = withLatency(cluster, cluster.client(), latencyMs).namespace('app/');
      let longestMs = 0;
      const caller = async (): Promise<void> => {
        for (let startMs = 0; startMs < untilMs; startMs = clock.nowMs()) {
          results.push(await json.update<number>('n', plusOne, options));
          longestMs = Math.max(longestMs, clock.nowMs() - startMs);
        }
      };
      await Promise.all([caller(), caller()]);
      return longestMs;
    });
    const longestMs = await clock.settle(Promise.all(writers));
    expect(Math.max(...longestMs)).toBeLessThan(roundTripsMax * slowestRoundTripMs);
    expect(new Set(results).size).toBe(results.length);
    expect(cluster.state).toEqual({ 'app/n': String(results.length) });
    // Watchers see nothing but the updates, and every claim was released.
    expect((await cluster.client().kv.get('app/n')).kvs[0]!.version).toBe(cluster.revision - 1);
    await clock.run(4 * slowestRoundTripMs);
    expect([...cluster.leases.values()].filter((ttl) => ttl < 60)).toEqual([]);
  });

  test('a writer with slow commits yields after a few writes', async () => {
    const cluster = new MiniCluster();
    let isDone = false;
    const slow = withLatency(cluster, cluster.client(), 450).json.update<number>('n', plusOne, { ttl: 60 });
    void slow.then(() => (isDone = true));
    const { json } = withLatency(cluster, cluster.client(), 350);
    const keepWriting = async (): Promise<void> => {
      while (!isDone) await json.update<number>('n', plusOne, { ttl: 60 });
    };
    await cluster.clock.settle(keepWriting());
    expect(Number(cluster.state['n'])).toBeLessThan(9);
  });

  test('a slow writer does not starve behind a fast one that is mostly idle', async () => {
    const { cluster, client } = setUp();
    const { clock } = cluster;
    let isDone = false;
    const slow = withLatency(cluster, cluster.client(), 450).json.update<number>('n', plusOne);
    void slow.then(() => (isDone = true));
    for (let i = 0; i < 80 && !isDone; i++) {
      await clock.settle(client.json.update<number>('n', plusOne));
      await clock.run(400);
    }
    expect(isDone).toBe(true);
  });

  test.each([
    ['delays one update by a second, and is then ignored', 0, [1_000]],
    ['delays no update after a leader change', 1, []],
  ])('a claim that is never released %s', async (_name, nextTerm, expectedMs) => {
    const { cluster, client } = setUp();
    const { clock } = cluster;
    for (let i = 0; i < 8; i++) await clock.settle(client.json.update<number>('n', plusOne));
    const crashing = cluster.client();
    let runs = 0;
    void crashing.json.update<number>('n', () => {
      if (++runs > 16) return new Promise<never>(() => {});
      cluster.put('n', '0');
      return 1;
    });
    await clock.run(0);
    cluster.term = nextTerm;
    const tookMs: number[] = [];
    for (let i = 0; i < 20; i++) {
      const startMs = clock.nowMs();
      await clock.settle(client.json.update<number>('n', plusOne).then(() => tookMs.push(clock.nowMs() - startMs)));
    }
    expect([tookMs.filter((ms) => ms > 0), cluster.state]).toEqual([expectedMs, { n: '20' }]);
  });

  test('reruns an update on the value that another client wrote concurrently', async () => {
    const { cluster, client } = setUp();
    cluster.put('n', '1');
    const seen: unknown[] = [];
    const result = await client.json.update<number>('n', (count = 0) => {
      if (seen.push(count) === 1) cluster.put('n', '7');
      return count + 1;
    });
    expect([seen, result, cluster.state]).toEqual([[1, 7], 8, { n: '8' }]);
  });

  test('an update may mutate its argument without affecting other updates', async () => {
    const { cluster, client } = setUp();
    const add =
      (name: string) =>
      (names: string[] = []) => {
        names.push(name);
        if (name === 'bad') throw new Error('refused');
        return names;
      };
    const lists = ['a', 'bad', 'b'].map((name) => client.json.update('names', add(name)).catch(String));
    expect(await Promise.all(lists)).toEqual([['a'], 'Error: refused', ['a', 'b']]);
    expect(cluster.state).toEqual({ names: '["a","b"]' });
  });

  test('an update that throws writes nothing, and rejects only if it saw the current value', async () => {
    const { cluster, client } = setUp();
    cluster.put('seats', '1');
    const take = (onNone = (): void => {}): Promise<number> =>
      client.json.update<number>('seats', (left = 0) => {
        if (left > 0) return left - 1;
        onNone();
        throw new Error('sold out');
      });
    // The second update first sees the result of the first, which another client has since
    // overwritten.
    const both = [take(), take(() => cluster.put('seats', '5'))];
    expect(await Promise.all(both)).toEqual([0, 4]);
    cluster.put('seats', '0');
    await expect(take()).rejects.toThrow('sold out');
    expect(cluster.state).toEqual({ seats: '0' });
  });

  test('keeps the TTL of a key unless the update sets a new one', async () => {
    const { cluster, client } = setUp();
    await client.json.put('n', 1, { ttl: 30 });
    await client.json.update<number>('n', plusOne);
    const [before] = (await client.kv.get('n')).kvs;
    expect(cluster.leases.get(before!.lease)).toBe(30);
    await client.json.update<number>('n', plusOne, { ttl: 60 });
    const [after] = (await client.kv.get('n')).kvs;
    expect([cluster.leases.get(after!.lease), cluster.state]).toEqual([60, { n: '3' }]);
  });

  test('skips an aborted update without delaying the others', async () => {
    const { cluster, client } = setUp();
    const controller = new AbortController();
    const first = client.json.update<number>('n', plusOne);
    const aborted = client.json.update<number>('n', () => 1_000, { signal: controller.signal });
    controller.abort(new Error('enough'));
    await expect(aborted).rejects.toThrow('enough');
    expect([await first, await client.json.update<number>('n', plusOne), cluster.state]).toEqual([1, 2, { n: '2' }]);
  });

  test('stores nothing of an update that modifies its bytes and then throws', async () => {
    const { cluster, client } = setUp();
    cluster.put('seats', '---');
    const take = (seat: number) => (seats?: Uint8Array) => {
      seats!.set(Buffer.from('x'), seat);
      if (seat === 1) throw new Error('reserved');
      return seats!;
    };
    const results = [0, 1, 2].map((seat) => client.bytes.update('seats', take(seat)).then(String, String));
    expect([await Promise.all(results), cluster.state]).toEqual([['x--', 'Error: reserved', 'x-x'], { seats: 'x-x' }]);
  });

  test('stops waiting for a function at its timeout, and discards its result', async () => {
    const { cluster, client } = setUp();
    const after = (delayMs: number) => (count?: number) => sleep(cluster.clock, delayMs).then(() => plusOne(count));
    const results = Promise.all([
      client.json.update<number>('n', after(5_000), { timeoutMs: 100 }).catch(() => 'timeout'),
      client.json.update<number>('n', after(10), { timeoutMs: 1_000 }).catch(() => 'timeout'),
      sleep(cluster.clock, 6_000),
    ]);
    await cluster.clock.outcome(results);
    expect([await results, cluster.state]).toEqual([['timeout', 1, undefined], { n: '1' }]);
  });

  test('skips an update that times out while an earlier function of its batch runs', async () => {
    const { cluster, client } = setUp();
    const updates = [
      client.json.update<number>('n', plusOne),
      client.json.update<number>('n', () => new Promise(() => {}), { timeoutMs: 1_000 }),
      client.json.update<number>('n', () => 100, { timeoutMs: 100 }),
      client.json.update<number>('n', plusOne),
    ];
    const results = Promise.all(updates.map((update) => update.catch(() => 'timeout')));
    await cluster.clock.outcome(results);
    expect([await results, cluster.state]).toEqual([[1, 'timeout', 'timeout', 2], { n: '2' }]);
  });

  test('rejects only the update of a batch that makes the value too large', async () => {
    const { cluster, client } = setUp();
    const results = ['a', 'b', 'x'.repeat(3_000_000), 'c'].map((part) =>
      client.text.update<string>('log', (log = '') => log + part).catch(() => 'rejected'),
    );
    expect([await Promise.all(results), cluster.state]).toEqual([['a', 'ab', 'rejected', 'abc'], { log: 'abc' }]);
  });

  test.each([
    ['grpc: received message larger than max (9000 vs. 5000)', ['ab', 'rejected', 'abc']],
    ['grpc: received message after decompression larger than max (5000)', ['ab', 'rejected', 'abc']],
    // After these, the write may have taken effect.
    ['Received message larger than max (9000 vs 5000)', Array(3).fill('rejected')],
    ['Bandwidth exhausted or memory limit exceeded', Array(3).fill('rejected')],
  ])('retries the updates of a batch alone only if the server did not read it: %s', async (details, expected) => {
    const { cluster, client } = setUp();
    const { serveUnary } = cluster.network;
    cluster.network.serveUnary = (endpoint, path, request) => {
      if (request.length > 5_000)
        throw new RpcError({ status: Status.RESOURCE_EXHAUSTED, details, endpoint, sent: true });
      return serveUnary(endpoint, path, request);
    };
    const results = ['a', 'b', 'x'.repeat(9_000), 'c'].map((part) =>
      client.text.update<string>('log', (log = '') => log + part).catch(() => 'rejected'),
    );
    expect((await Promise.all(results)).slice(1)).toEqual(expected);
  });

  test('rejects invalid arguments', async () => {
    const { client } = setUp();
    await expect(client.json.update('n', 5 as never)).rejects.toThrow('update takes a function');
    await expect(client.json.update('n', plusOne as never, { ttl: 0 })).rejects.toThrow('ttl must be a number');
    await expect(client.json.update('n', (() => undefined) as never)).rejects.toThrow('cannot encode a value');
  });

  test('applies every update from several clients exactly once under rejected requests', async () => {
    await fc.assert(
      fc.asyncProperty(fc.integer(), async (seed) => {
        const cluster = new MiniCluster();
        const random = new SeededRandom(seed);
        cluster.fault = () => (random.below(5) === 0 ? 'before' : 'none');
        const counting = Promise.all(
          [cluster.client(), cluster.client()].flatMap((client) =>
            Array.from({ length: 10 }, async () => {
              await sleep(cluster.clock, random.below(5));
              return client.json.update<number>('n', plusOne).catch(() => undefined);
            }),
          ),
        );
        await cluster.clock.outcome(counting);
        const made = (await counting).filter((count) => count !== undefined);
        expect(new Set(made).size).toBe(made.length);
        expect(cluster.state['n'] ?? '0').toBe(String(made.length));
      }),
      { numRuns: 30 },
    );
  });
});
