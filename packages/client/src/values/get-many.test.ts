import { sleep } from '@quorate/base';
import { KvError, Status } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { valuesOnlyHeader } from '../calls/values-only.ts';
import { RpcError } from '../common/errors.ts';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';

const keys = Array.from({ length: 300 }, (_, i) => `k/${i % 7}`);

/** `beforeTxn` may delay or reject each transaction. */
function setUp(beforeTxn: (opCount: number, txnCount: number) => unknown = () => {}) {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const setAll = (value: number): void => cluster.apply([...new Set(keys)].map((key) => op.put(key, String(value))));
  setAll(0);
  const sizes: number[] = [];
  const txn = client.kv.txn.bind(client.kv);
  vi.spyOn(client.kv, 'txn').mockImplementation(async (request, call) => {
    await beforeTxn(request.success!.length, sizes.push(request.success!.length));
    return txn(request, call);
  });
  return { cluster, client, json: client.json, setAll, sizes };
}

test('reads all batches at the revision of the first', async () => {
  const { json, setAll, sizes } = setUp((_, txnCount): void => setAll(txnCount));
  expect(await json.getMany([...keys, 'absent'])).toEqual([...keys.map(() => 1), undefined]);
  expect(sizes).toEqual([128, 128, 45]);
});

test('marks a read as values-only unless other batches depend on its revision', async () => {
  const { cluster, json } = setUp();
  await json.getMany(keys.slice(0, 128));
  await json.getMany(keys.slice(0, 129));
  expect(cluster.network.seen.map(({ attempt }) => valuesOnlyHeader in attempt.metadata)).toEqual([true, false, false]);
});

test('starts over if its revision is compacted, at most five times', async () => {
  let compactionsLeft = 2;
  const { cluster, json, setAll, sizes } = setUp((_, txnCount) => {
    if (compactionsLeft-- <= 0) return;
    setAll(txnCount);
    cluster.compact();
  });
  expect(await json.getMany(keys)).toEqual(keys.map(() => 2));
  compactionsLeft = Number.POSITIVE_INFINITY;
  sizes.length = 0;
  await expect(json.getMany(keys)).rejects.toMatchObject({ code: 'compacted' });
  expect(sizes).toHaveLength(5 * 3);
});

test('holds its revision only while batches are pending', async () => {
  const { cluster, client, json } = setUp((): Promise<void> => sleep(cluster.clock, 5_000));
  const get = vi.spyOn(client.kv, 'get');
  await Promise.all([json.getMany(keys), cluster.clock.run(60_000)]);
  expect(get.mock.calls.map(([, options]) => options?.revision)).toEqual([cluster.revision, cluster.revision]);
});

test('remembers a lower transaction limit', async () => {
  const { json, sizes } = setUp((opCount) => opCount > 60 && Promise.reject(new KvError('tooManyOps')));
  for (let i = 0; i < 2; i++) expect(await json.getMany(keys.slice(0, 100))).toEqual(Array(100).fill(0));
  expect(sizes).toEqual([100, 50, 50, 50, 50]);
});

test('splits batches that are too large, down to one key and only for that call', async () => {
  const tooLarge = new RpcError({ status: Status.RESOURCE_EXHAUSTED, details: 'too large', endpoint: 'a', sent: true });
  let opsMax = 3;
  const { json, setAll, sizes } = setUp((opCount, txnCount) => {
    setAll(txnCount);
    if (txnCount > 1 && opCount > opsMax) throw tooLarge;
  });
  expect(await json.getMany(keys)).toEqual(keys.map(() => 1));
  opsMax = 0;
  await expect(json.getMany(keys.slice(0, 8))).rejects.toBe(tooLarge);
  expect(sizes.slice(-4)).toEqual([8, 4, 2, 1]);
});

test('all batches share the timeout', async () => {
  const { cluster, json } = setUp((): void => cluster.clock.skip(400));
  await json.getMany(keys.slice(0, 129), { timeoutMs: 1_000 });
  expect(cluster.network.seen.map(({ attempt }) => attempt.timeoutMs)).toEqual([1_000, 600]);
});

test('decodes a duplicate key separately, and names the key of an invalid value', async () => {
  const { cluster, json } = setUp();
  cluster.put('list', '[]');
  cluster.put('bad', '{');
  const [first, second] = await json.getMany(['list', 'list']);
  expect([first, second, first === second]).toEqual([[], [], false]);
  await expect(json.getMany(new Set(['list', 'bad']))).rejects.toMatchObject({ name: 'InvalidValueError', key: 'bad' });
});

test.for([['key'], [Buffer.from('key')], [undefined], [['key', undefined]]])('rejects %j as keys', async ([wrong]) => {
  await expect(setUp().json.getMany(wrong as never)).rejects.toThrow(/takes an array of keys|key must be a string/);
});
