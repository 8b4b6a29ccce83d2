/** Every way to reach a member has the same bound on the messages in a request. */
import { silentLogger } from '@quorate/base';
import { freeUrl } from '@quorate/base/testing';
import { RequestOp, TxnRequest } from '@quorate/proto';
import { expect, onTestFinished, test } from 'vitest';
import { atomically, Client, compare, op, open } from '../index.ts';
import { handleKinds, openHandle } from '../testing/handles.ts';

/** Returns nested empty transactions, with `widths` operations at each level. */
function tree([width = 0, ...rest]: readonly number[]): RequestOp[] {
  if (width === 0) return [];
  return Array(width).fill(RequestOp.create({ requestTxn: TxnRequest.create({ success: tree(rest) }) }));
}

test.for(handleKinds)('%s rejects a transaction of too many messages, but not the writes around it', async (kind) => {
  const { db, dispose } = await openHandle(kind);
  onTestFinished(dispose);
  // The widths of its levels add up to less than `maxTxnOps`.
  const tooMany = { success: [op.put('rejected', ''), ...tree([25, 25, 25, 7])] };
  const outcomes = await Promise.allSettled([db.text.put('a', ''), db.kv.txn(tooMany), db.text.put('b', '')]);
  expect(outcomes).toMatchObject([
    { status: 'fulfilled' },
    { reason: { code: 'tooManyOps' } },
    { status: 'fulfilled' },
  ]);
  expect([...(await db.text.map('')).keys()]).toEqual(['a', 'b']);
});

test.for(handleKinds)('%s accepts 10,000 operations by default, and explains a rejection', async (kind) => {
  const { db, dispose } = await openHandle(kind);
  onTestFinished(dispose);
  const keys = Array.from({ length: 10_001 }, (_, i) => `key/${i}`);
  const puts = keys.map((key) => op.put(key, ''));
  const checks = keys.map((key) => compare.version(key, '=', 0));
  const rejection = (size: string) => ({
    code: 'tooManyOps',
    message:
      `etcdserver: too many operations in txn request (operations or comparisons: ${size}); ` +
      'split the transaction, or raise maxTxnOps (--max-txn-ops)',
  });
  await expect(db.kv.txn({ success: puts })).rejects.toMatchObject(rejection('10001'));
  await expect(db.kv.txn({ compare: checks })).rejects.toMatchObject(rejection('10001'));
  await expect(db.kv.txn({ success: [op.txn({ failure: puts.slice(1) })], failure: [puts[0]!] })).rejects.toMatchObject(
    rejection('10001, in all branches: 10002, nesting levels: 2'),
  );
  const writing = atomically(db, ({ text }) => {
    for (const key of keys) text.put(key, '');
  });
  await expect(writing).rejects.toThrow('writes: 10001); read less, write less, or raise maxTxnOps (--max-txn-ops)');
  await db.kv.txn({ compare: checks.slice(1), success: puts.slice(1), failure: puts.slice(1) });
  expect(await db.text.count('key/')).toBe(10_000);
});

test('a member applies a transaction that only another member would accept', async () => {
  const cluster = { members: { low: await freeUrl(), high: await freeUrl() } };
  const start = (name: string, maxTxnOps: number) =>
    open({ name, inMemory: true, cluster, tuning: { maxTxnOps }, logger: silentLogger });
  const [low, high] = await Promise.all([start('low', 128), start('high', 20_000)]);
  onTestFinished(async () => void (await Promise.all([low.close(), high.close()])));
  const txn = { success: [op.put('key', 'value')], failure: tree([25, 25, 25, 7]) };
  await expect(low.kv.txn(txn)).rejects.toMatchObject({ code: 'tooManyOps' });
  await high.kv.txn(txn);
  expect(await low.text.get('key')).toBe('value');
});

test('a member that allows 20,000 operations accepts that many puts, by gRPC and JSON', async () => {
  const ports = { listenClientUrls: ['http://127.0.0.1:0'], enableGrpcGateway: true };
  const db = await open({ inMemory: true, tuning: { maxTxnOps: 20_000 }, ...ports });
  onTestFinished(() => db.close());
  const endpoint = `http://127.0.0.1:${db.clientPorts[0]}`;
  const client = new Client({ endpoints: [endpoint] });
  onTestFinished(() => client.close());
  const post = async (body: string): Promise<[number, unknown]> => {
    const response = await fetch(`${endpoint}/v3/kv/txn`, { method: 'POST', body });
    return [response.status, await response.json()];
  };
  const numbers = [...Array(20_000).keys()];
  await client.kv.txn({ success: numbers.map((i) => op.put(`grpc/${i}`, '')) });
  const success = numbers.map((i) => ({ request_put: { key: btoa(`json/${i}`) } }));
  expect(await post(JSON.stringify({ success }))).toMatchObject([200, { succeeded: true }]);
  expect([await db.text.count('grpc/'), await db.text.count('json/')]).toEqual([20_000, 20_000]);
  // The body is incomplete, so only the bound can report this error.
  expect(await post(`{"compare":[${'{},'.repeat(400_002)}`)).toMatchObject([
    400,
    { code: 3, message: 'etcdserver: too many operations in txn request' },
  ]);
});
