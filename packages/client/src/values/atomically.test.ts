import { SeededRandom, sleep } from '@quorate/base';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { RpcError } from '../common/errors.ts';
import { type Fault, MiniCluster } from '../testing/mini-cluster.ts';
import type { AtomicTransaction } from './atomic.ts';
import { atomically } from './atomically.ts';
import type { Isolation } from './attempt.ts';

function setup() {
  const cluster = new MiniCluster();
  return { cluster, clock: cluster.clock, client: cluster.client() };
}

const asNumber = (value: Buffer | undefined): number => Number(value?.toString() ?? 0);

async function increment(atomic: AtomicTransaction, key: string): Promise<number> {
  const next = asNumber(await atomic.get(key)) + 1;
  atomic.put(key, String(next));
  return next;
}

describe('atomically', () => {
  test('atomically passes its options to every call', async () => {
    const { client } = setup();
    const unary = client.unary.bind(client);
    const calls: unknown[] = [];
    client.unary = (method, request, call) => {
      calls.push([call?.timeoutMs, call?.retry]);
      return unary(method, request, call);
    };
    const increase = (atomic: AtomicTransaction) => increment(atomic, 'k').then(() => atomic.put('t', '', { ttl: 60 }));
    await atomically(client, increase, { timeoutMs: 60_000, retry: 'always', prefetch: ['p'] });
    // The prefetch, the read, the lease grant and the commit.
    expect(calls).toEqual(Array.from({ length: 4 }, () => [60_000, 'always']));
  });

  test('atomically rejects a write made after its callback has returned', async () => {
    const { client } = setup();
    let late: AtomicTransaction | undefined;
    await atomically(client, async (atomic) => {
      late = atomic;
      atomic.put('k', 'in time');
    });
    expect(() => late!.json.put('k', 'late')).toThrow('await each call');
    expect(() => late!.delete('k')).toThrow('await each call');
  });

  test('atomically commits all writes in one revision and returns the result of the callback', async () => {
    const { cluster, client } = setup();
    cluster.put('gone', 'x');
    const result = await atomically(client, async (atomic) => {
      atomic.put('a', '1');
      atomic.delete('gone');
      return [await atomic.get('a'), await atomic.get('gone'), await atomic.get('nothing')].map(String);
    });
    expect(result).toEqual(['1', 'undefined', 'undefined']);
    expect(cluster.state).toEqual({ a: '1' });
    expect(cluster.revision).toBe(3);
  });

  test('a transaction reads and writes JSON and text, with an optional TTL', async () => {
    const { cluster, clock, client } = setup();
    await client.json.put('user/1', { name: 'ada', logins: 1 });
    let runs = 0;
    const name = await atomically(client, async ({ json, text }) => {
      const user = (await json.get<{ name: string; logins: number }>('user/1'))!;
      if (++runs === 1) cluster.put('user/1', '{"name":"ada","logins":7}');
      json.put('user/1', { ...user, logins: user.logins + 1 });
      text.put('code', '4711', { ttl: 60 });
      json.put('seen', true, { ttl: 60 });
      expect([await text.get('code'), await text.get('nothing')]).toEqual(['4711', undefined]);
      return user.name;
    });
    expect([runs, name, cluster.state]).toEqual([
      2,
      'ada',
      { 'user/1': '{"name":"ada","logins":8}', code: '4711', seen: 'true' },
    ]);
    // The lease of the first attempt, which wrote nothing, was revoked.
    expect(cluster.leases.size).toBe(1);
    cluster.endLease([...cluster.leases.keys()][0]!);
    expect(Object.keys(cluster.state)).toEqual(['user/1']);
    await clock.run(1);
    const put = (options: object): Promise<void> => atomically(client, async (atomic) => atomic.put('k', 'v', options));
    await expect(put({ ttl: 0 })).rejects.toThrow('ttl must be a number of seconds above 0, not 0');
    await expect(put({ ttl: 5, lease: 7n })).rejects.toThrow('ttl creates its own lease');
  });

  test('keys with a TTL are kept when the outcome of the commit is unknown', async () => {
    const { cluster, clock, client } = setup();
    const faults: Fault[] = ['none', 'after'];
    cluster.fault = () => faults.shift() ?? 'none';
    const committed = atomically(client, async ({ text }) => {
      text.put('a', '1');
      text.put('b', '2', { ttl: 60 });
    });
    expect(await clock.outcome(committed)).toMatchObject({ status: 'rejected', reason: { sent: true } });
    expect(cluster.state).toEqual({ a: '1', b: '2' });
  });

  test('reruns the callback when a key that it read has changed', async () => {
    const { cluster, client } = setup();
    let runs = 0;
    const result = await atomically(client, async (atomic) => {
      runs += 1;
      const next = await increment(atomic, 'n');
      if (runs < 3) cluster.put('n', String(runs * 10));
      return next;
    });
    expect([runs, result, cluster.state]).toEqual([3, 21, { n: '21' }]);
  });

  test('runs each callback at most twice when many callers update one key concurrently', async () => {
    const { cluster, client } = setup();
    let runs = 0;
    const one = (_: unknown, i: number): Promise<number> =>
      atomically(i % 2 === 0 ? client : client.namespace(''), (atomic) => {
        runs += 1;
        return increment(atomic, 'n');
      });
    await Promise.all(Array.from({ length: 200 }, one));
    expect(cluster.state).toEqual({ n: '200' });
    expect(runs).toBeLessThanOrEqual(400);
  });

  test('a transaction reads everything at one revision', async () => {
    const { cluster, client } = setup();
    cluster.put('a', '1');
    cluster.put('b', '1');
    const seen: string[] = [];
    await atomically(client, async (atomic) => {
      const a = await atomic.get('a');
      if (seen.length === 0) {
        cluster.put('a', '2');
        cluster.put('b', '2');
      }
      seen.push(`${a!.toString()}${(await atomic.get('b'))!.toString()}`);
    });
    expect(seen).toEqual(['11', '22']);
  });

  test('fetches prefetched keys, and the read set after a conflict, in one request', async () => {
    const { cluster, client } = setup();
    cluster.put('a', '1');
    cluster.put('b', '2');
    const sum = await atomically(
      client,
      async (atomic) => {
        const numbers = await Promise.all(['a', 'b', 'a'].map((key) => atomic.get(key)));
        if (cluster.revision === 3) cluster.put('a', '5');
        return numbers.reduce((total, value) => total + asNumber(value), 0);
      },
      { prefetch: ['a', 'b', 'a'] },
    );
    expect(sum).toBe(12);
    expect(cluster.network.seen.map(({ path }) => path.split('/')[2])).toEqual(['Txn', 'Txn', 'Txn']);
  });

  test('restarts a transaction whose revision was compacted', async () => {
    const { cluster, client } = setup();
    cluster.put('a', '1');
    let runs = 0;
    await atomically(client, async (atomic) => {
      runs += 1;
      await atomic.get('a');
      if (runs === 1) {
        cluster.put('a', '2');
        cluster.compact();
      }
      await increment(atomic, 'b');
    });
    expect([runs, cluster.state]).toEqual([2, { a: '2', b: '1' }]);
  });

  test('a transaction can read the revision of a key', async () => {
    const { cluster, client } = setup();
    cluster.put('a', '1');
    const revisions = await atomically(client, (atomic) => Promise.all([atomic.revision('a'), atomic.revision('b')]));
    expect(revisions).toEqual([2, 0]);
  });

  test('a transaction can attach a key to a lease', async () => {
    const { cluster, client } = setup();
    const { id } = await client.lease.grant(60);
    await atomically(client, async (atomic) => atomic.put('k', 'v', { lease: id }));
    cluster.endLease(id);
    expect(cluster.state).toEqual({});
  });

  test('a put with ignoreLease keeps the lease of the key', async () => {
    const { cluster, client } = setup();
    const { id } = await client.lease.grant(60);
    await client.kv.put('k', 'v', { lease: id });
    await atomically(client, async (atomic) => atomic.put('k', 'w', { ignoreLease: true }));
    expect(cluster.state).toEqual({ k: 'w' });
    cluster.endLease(id);
    expect(cluster.state).toEqual({});
  });

  test('a transaction writes nothing when its callback throws', async () => {
    const { cluster, client } = setup();
    const failing = atomically(client, async (atomic) => {
      await increment(atomic, 'n');
      throw new Error('no');
    });
    await expect(failing).rejects.toThrow('no');
    expect(cluster.state).toEqual({});
  });

  test('an empty transaction sends no request', async () => {
    const { cluster, client } = setup();
    expect(await atomically(client, async () => 7)).toBe(7);
    expect(cluster.network.seen).toEqual([]);
  });

  test('retries a commit with an unknown outcome only with retry "always"', async () => {
    const { cluster, clock, client } = setup();
    const faults = ['after' as const];
    cluster.fault = () => faults.pop() ?? 'none';
    const error = await atomically(client, (atomic) => increment(atomic, 'n')).catch((caught: unknown) => caught);
    expect(error).toBeInstanceOf(RpcError);
    expect(error).toMatchObject({ sent: true });
    expect(cluster.state).toEqual({ n: '1' });
    faults.push('after');
    const again = await clock.outcome(atomically(client, (atomic) => increment(atomic, 'n'), { retry: 'always' }));
    expect(again).toMatchObject({ value: 3 });
    expect(cluster.state).toEqual({ n: '3' });
  });

  test('a transaction honors its signal and timeout under repeated conflicts', async () => {
    const { cluster, clock, client } = setup();
    const abort = new AbortController();
    const contended = async (atomic: AtomicTransaction): Promise<void> => {
      await increment(atomic, 'n');
      cluster.put('n', '0');
      await sleep(clock, 100);
    };
    const late = await clock.outcome(atomically(client, contended, { timeoutMs: 1_000 }));
    expect(late).toMatchObject({ reason: { message: 'context deadline exceeded' } });
    clock.after(1_000, () => abort.abort(new Error('enough')));
    const aborted = await clock.outcome(atomically(client, contended, { signal: abort.signal }));
    expect(aborted).toMatchObject({ reason: { message: 'enough' } });
  });

  test('a transaction whose retry is blocked ends its turn at its timeout', async () => {
    const { cluster, clock, client } = setup();
    const stuck = async (atomic: AtomicTransaction): Promise<void> => {
      if ((await increment(atomic, 'n')) === 1) cluster.put('n', '10');
      else await sleep(clock, 60_000);
    };
    await clock.outcome(atomically(client, stuck, { timeoutMs: 100 }));
    const add = () => atomically(client, (atomic) => increment(atomic, 'n'), { timeoutMs: 100 });
    await clock.outcome(Promise.all([add(), add(), add()]));
    expect(cluster.state).toEqual({ n: '13' });
  });

  test('a transaction whose callback is blocked times out and writes nothing', async () => {
    const { cluster, clock, client } = setup();
    const stuck = async (atomic: AtomicTransaction): Promise<void> => {
      atomic.put('n', '1');
      await sleep(clock, 60_000);
    };
    const late = await clock.outcome(atomically(client, stuck, { timeoutMs: 1_000 }));
    expect(late).toMatchObject({ reason: { message: 'context deadline exceeded' } });
    expect(clock.nowMs()).toBe(1_000);
    await clock.run(60_000);
    expect(cluster.state).toEqual({});
  });
});

test('names the missing client if the callback comes first', async () => {
  const withoutClient = atomically as (...args: unknown[]) => Promise<unknown>;
  await expect(withoutClient(async () => 1)).rejects.toStrictEqual(
    new TypeError('atomically needs a client or an open member, and then a function: atomically(db, body)'),
  );
});

describe('isolation', () => {
  test('rejects an unknown isolation level', async () => {
    const isolation = 'snapshot' as Isolation;
    const refused = atomically(setup().client, async () => 1, { isolation });
    await expect(refused).rejects.toThrow('isolation must be one of serializableSnapshot,');
  });

  /** Runs a transaction with a concurrent write, and returns the number of attempts. */
  async function runs(isolation: Isolation, change: (cluster: MiniCluster) => void): Promise<number> {
    const { cluster, client } = setup();
    cluster.put('read', '1');
    cluster.put('written', '1');
    let count = 0;
    await atomically(
      client,
      async (atomic) => {
        count += 1;
        await atomic.get('read');
        atomic.put('written', 'mine');
        if (count === 1) change(cluster);
      },
      { isolation },
    );
    expect(cluster.state['written']).toBe('mine');
    return count;
  }

  test.each([
    ['serializableSnapshot', 2, 2],
    ['serializable', 2, 1],
    ['repeatableReads', 2, 1],
    ['readCommitted', 1, 1],
  ] as const)(
    'with %s, the callback runs %i times when a read key changes and %i when a written key does',
    async (isolation, read, written) => {
      expect(await runs(isolation, (cluster) => cluster.put('read', '2'))).toBe(read);
      expect(await runs(isolation, (cluster) => cluster.put('written', '2'))).toBe(written);
    },
  );

  test.each(['repeatableReads', 'readCommitted'] as const)(
    'with %s, each key is read once, at the latest revision',
    async (isolation) => {
      const { cluster, client } = setup();
      cluster.put('a', '1');
      let isFirst = true;
      const seen = await atomically(
        client,
        async (atomic) => {
          const before = asNumber(await atomic.get('a'));
          if (isFirst) cluster.put('b', '2');
          isFirst = false;
          return [before, asNumber(await atomic.get('b')), asNumber(await atomic.get('a'))];
        },
        { isolation },
      );
      expect(seen).toEqual([1, 2, 1]);
    },
  );

  test.each(['serializableSnapshot', 'serializable', 'repeatableReads'] as const)(
    'with %s, random transfers preserve the total balance',
    async (isolation) => {
      await fc.assert(
        fc.asyncProperty(fc.integer(), async (seed) => {
          const { cluster, clock, client } = setup();
          const random = new SeededRandom(seed);
          const accounts = ['a', 'b', 'c'];
          for (const account of accounts) cluster.put(account, '100');
          const move = (): Promise<void> => {
            const [from, to] = [accounts[random.below(3)]!, accounts[random.below(3)]!];
            const amount = random.below(50);
            return atomically(
              client,
              async (atomic) => {
                const left = asNumber(await atomic.get(from)) - amount;
                await sleep(clock, random.below(3));
                atomic.put(from, String(left));
                await sleep(clock, random.below(3));
                atomic.put(to, String(asNumber(await atomic.get(to)) + amount));
              },
              { isolation },
            );
          };
          await clock.outcome(Promise.all(Array.from({ length: 12 }, move)));
          expect(accounts.reduce((sum, account) => sum + Number(cluster.state[account]), 0)).toBe(300);
        }),
        { numRuns: 40 },
      );
    },
  );
});

test('does not retry a compacted error thrown by the callback itself', async () => {
  const cluster = new MiniCluster();
  const client = cluster.client();
  for (const value of ['1', '2']) cluster.put('k', value);
  cluster.compact();
  const failed = atomically(client, () => client.kv.get('k', { revision: 2 }));
  await expect(failed).rejects.toMatchObject({ code: 'compacted' });
});
