/** Growth scenarios for keys, watches, leases and connections. */
import { atomically, compare, op, type Watcher } from 'quorate/client';
import { burst, fill, repeat, type Scenario, sample, type Trial } from './scenario.ts';

const keys = { grows: 'keys', size: 5_000 };
const watches = { grows: 'watches', size: 2_000 };

export const storeScenarios: readonly Scenario[] = [
  amongKeys('get', ({ client }, i) => client.kv.get(`data/${i}`)),
  amongKeys('put', ({ client }, i) => client.kv.put(`data/${i}`, 'value')),
  amongKeys('delete', ({ client }, i) => client.kv.delete(`data/${i}`)),
  amongKeys('page of 10 keys', ({ client }) => client.kv.get('data/', { prefix: true, limit: 10 })),
  amongKeys('count', ({ client }) => client.kv.get('data/', { prefix: true, countOnly: true })),
  amongKeys('transaction on an empty prefix check', ({ client }) =>
    client.kv.txn({
      compare: [{ ...compare.version('data/', '=', 0), rangeEnd: Buffer.from('data0') }],
      success: [op.put('data/0', '0')],
    }),
  ),
  perKey('`putAll`, per key', fill),
  perKey('`map`, per key', ({ client }) => client.json.map('data/')),
  perKey('`follow`, per key', async ({ client }) => (await client.json.follow('data/')).close()),
  perKey('prefix delete, per key', ({ client }) => client.kv.delete('data/', { prefix: true })),
  {
    operation: '`update` of one key',
    grows: 'callers',
    size: 2_000,
    run: ({ client, size, measure }) =>
      measure(size, () => burst(size, () => client.json.update<number>('n', (n = 0) => n + 1))),
  },
  {
    operation: '`atomically` on one key',
    grows: 'callers',
    size: 100,
    run: ({ client, size, measure }) =>
      measure(size, () =>
        burst(size, () =>
          atomically(client, async ({ json }) => json.put('n', Number((await json.get('n')) ?? 0) + 1)),
        ),
      ),
  },
  {
    operation: 'create and cancel a watch',
    ...watches,
    run: (trial) =>
      trial.measure(trial.size, async () => {
        for (const watcher of await watchAll(trial, (i) => `data/${i}`)) watcher.cancel();
        await trial.client.watch('last').created;
      }),
  },
  {
    operation: 'put with idle prefix watches',
    ...watches,
    async run(trial) {
      await watchAll(trial, (i) => `other/${i}/`);
      await sample(trial, (i) => trial.client.kv.put(`data/${i}`, 'value'));
    },
  },
  {
    operation: 'watch event',
    ...watches,
    async run(trial) {
      const watchers = await watchAll(trial, () => 'data');
      await trial.measure(5 * trial.size, async () => {
        for (let i = 0; i < 5; i++) await Promise.all([trial.client.kv.put('data', ''), ...watchers.map(nextUpdate)]);
      });
    },
  },
  {
    operation: 'progress request of every watch',
    ...watches,
    async run(trial) {
      const watchers = await watchAll(trial, (i) => `data/${i}`);
      await trial.measure(5 * trial.size, async () => {
        for (let i = 0; i < 5; i++) {
          for (const watcher of watchers) watcher.requestProgress();
          await Promise.all(watchers.map(nextUpdate));
        }
      });
    },
  },
  {
    operation: 'grant, renew and revoke a lease',
    grows: 'leases',
    size: 2_000,
    async run(trial) {
      const { lease } = trial.client;
      await repeat(trial.size, () => lease.grant(600));
      await sample(trial, async () => {
        const { id } = await lease.grant(600);
        await lease.keepAliveOnce(id);
        await lease.revoke(id);
      });
    },
  },
  {
    operation: 'put with a TTL',
    ...keys,
    run: ({ client, size, measure }) =>
      measure(size, () => repeat(size, (i) => client.json.put(`data/${i}`, i, { ttl: 600 }))),
  },
  {
    operation: 'put',
    grows: 'clients',
    size: 50,
    async run(trial) {
      const clients = Array.from({ length: trial.size }, trial.connect);
      await Promise.all(clients.map(({ kv }) => kv.put('data', '')));
      await sample(trial, (i) => clients[i % trial.size]!.kv.put('data', ''));
    },
  },
];

/** Pages that continue from different positions in a large prefix. */
export const pageScenarios: readonly Scenario[] = [false, true].map((reverse) => ({
  ...amongKeys(`${reverse ? 'descending' : 'ascending'} page of 100 keys`, async ({ client }, i) => {
    const page = await client.json.map('data/', { after: `data/${2_000 + i}`, limit: 100, reverse });
    if (page.size !== 100) throw new Error(`a page has ${page.size} keys`);
  }),
  size: 20_000,
}));

/** A scenario that samples an operation on a full prefix. */
function amongKeys(operation: string, call: (trial: Trial, i: number) => Promise<unknown>): Scenario {
  const run = async (trial: Trial): Promise<void> => {
    await fill(trial);
    await sample(trial, (i) => call(trial, i));
  };
  return { operation, ...keys, run };
}

/** A scenario whose single call covers a full prefix. */
function perKey(operation: string, call: (trial: Trial) => Promise<unknown>): Scenario {
  const run = async (trial: Trial): Promise<void> => {
    await fill(trial);
    await trial.measure(trial.size, () => call(trial));
  };
  return { operation, ...keys, run };
}

function watchAll({ client, size }: Trial, prefixOf: (i: number) => string): Promise<Watcher[]> {
  return burst(size, async (i) => {
    const watcher = client.watch(prefixOf(i), { prefix: true });
    await watcher.created;
    return watcher;
  });
}

function nextUpdate(watcher: Watcher): Promise<unknown> {
  return watcher.next();
}
