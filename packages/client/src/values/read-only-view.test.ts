/** Tests `atomically` with `readOnly`. */
import { sleep } from '@quorate/base';
import { expect, test } from 'vitest';
import { isValuesOnly } from '../calls/values-only.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import type { AtomicTransaction } from './atomic.ts';
import { atomically } from './atomically.ts';
import { isolations } from './attempt.ts';

const readOnly = true;

function setup(count: number) {
  const cluster = new MiniCluster();
  const keys = Array.from({ length: count }, (_, i) => `k/${i}`);
  const setAll = (value: number): void => cluster.apply(keys.map((key) => op.put(key, String(value))));
  setAll(0);
  return { cluster, clock: cluster.clock, client: cluster.client(), keys, setAll };
}

test.each(isolations)('runs once and reads one revision under %s, whichever read comes first', async (isolation) => {
  for (const first of [0, 1, 2, 'prefetch'] as const) {
    const { cluster, client, keys, setAll } = setup(300);
    let calls = 0;
    cluster.beforeCall = () => setAll(++calls);
    let runs = 0;
    const body = ({ json }: AtomicTransaction): Promise<unknown[][]> => {
      runs++;
      const reads = [
        async () => [await json.get('k/299')],
        () => json.getMany(keys),
        async () => [...(await json.map('k/')).values()],
      ];
      return Promise.all([...reads.splice(first === 'prefetch' ? 0 : first), ...reads].map((read) => read()));
    };
    const prefetch = first === 'prefetch' ? keys.slice(0, 200) : [];
    const values = (await atomically(client, body, { readOnly, isolation, prefetch })).flat();
    expect([runs, values.length, new Set(values)]).toEqual([1, 601, new Set([1])]);
  }
});

test('sends no commit, and no read whose revision may be stale', async () => {
  const { client, keys } = setup(2);
  const unary = client.unary.bind(client);
  const marks: unknown[] = [];
  client.unary = (method, request, call) => {
    marks.push(isValuesOnly(call ?? null));
    return unary(method, request, call);
  };
  await atomically(client, ({ json }) => json.get('k/0'), { readOnly });
  await atomically(client, ({ json }) => json.getMany(keys), { readOnly });
  await atomically(client, ({ json }) => json.map('k/'), { readOnly });
  await atomically(client, ({ json }) => json.get('k/0'), { readOnly, prefetch: keys });
  expect(marks).toEqual([false, false, false, false]);
});

test.each<[string, (atomic: AtomicTransaction) => void]>([
  ['put', (atomic) => atomic.put('k/0', '1')],
  ['delete', (atomic) => atomic.delete('k/0')],
  ['json.put', ({ json }) => json.put('k/0', 1)],
  ['text.delete', ({ text }) => text.delete('k/0')],
])('%s is a TypeError', async (_, write) => {
  const { cluster, client } = setup(1);
  await expect(atomically(client, write, { readOnly })).rejects.toThrow(TypeError);
  expect(cluster.network.seen).toEqual([]);
});

test('rejects without a second run if its revision is compacted', async () => {
  const { cluster, client, setAll } = setup(2);
  let runs = 0;
  const body = async ({ json }: AtomicTransaction): Promise<unknown> => {
    runs++;
    await json.get('k/0');
    setAll(1);
    cluster.compact();
    return json.getMany(['k/1']);
  };
  await expect(atomically(client, body, { readOnly })).rejects.toMatchObject({ code: 'compacted' });
  expect(runs).toBe(1);
});

test('a failed first read does not fail the others', async () => {
  const { client } = setup(1);
  const unary = client.unary.bind(client);
  let calls = 0;
  client.unary = (...args) => (++calls === 1 ? Promise.reject(new Error('denied')) : unary(...args));
  const body = ({ json }: AtomicTransaction) => Promise.allSettled([json.get('secret'), json.get('k/0')]);
  expect(await atomically(client, body, { readOnly })).toMatchObject([{ status: 'rejected' }, { value: 0 }]);
});

test.each(['returns', 'throws', 'times out'])('holds its revision until it %s', async (ending) => {
  const { cluster, clock, client } = setup(1);
  const body = async ({ json }: AtomicTransaction): Promise<void> => {
    await sleep(clock, ending === 'times out' ? 30_000 : 10_000);
    void json.get('other').catch(() => {});
    if (ending === 'throws') throw new Error('failed');
  };
  await clock.outcome(atomically(client, body, { readOnly, prefetch: ['k/0'], timeoutMs: 11_000 }));
  await clock.run(1);
  const sent = cluster.network.seen.length;
  // The prefetch, the renewals at 0, 4 and 8 s, and the read that was not awaited.
  expect(sent).toBe(ending === 'times out' ? 4 : 5);
  await clock.run(60_000);
  expect(cluster.network.seen).toHaveLength(sent);
});
