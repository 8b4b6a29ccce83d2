import { KvError, type KvErrorCode, type RequestOp } from '@quorate/proto';
import { expect, test } from 'vitest';
import { op } from '../kv/txn.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { TxnBatcher } from './txn-batcher.ts';

/** `check` returns the error with which the server rejects a batch. */
function setUp(check: (batch: readonly RequestOp[]) => KvErrorCode | false = () => false) {
  const cluster = new MiniCluster();
  const client = cluster.client();
  const sizes: number[] = [];
  const txn = client.kv.txn.bind(client.kv);
  client.kv.txn = async (request, call) => {
    sizes.push(request.success!.length);
    const code = check(request.success!);
    if (code) throw new KvError(code);
    return txn(request, call);
  };
  const batcher = new TxnBatcher(client);
  const put = async (key: string, lease = 0n) => batcher.run(key, { success: [op.put(key, '', { lease })] });
  return { cluster, batcher, sizes, put };
}

test('isolates a rejected transaction, and gives its error the stack of the caller', async () => {
  const { cluster, put } = setUp();
  const results = await Promise.allSettled([put('a'), put('b', 5n), put('c')]);
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  expect(Object.keys(cluster.state).sort()).toEqual(['a', 'c']);
  const reasons = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
  expect(reasons).toEqual([expect.any(KvError)]);
  expect(reasons[0].stack).toContain('txn-batcher.test.ts');
});

test('sends transactions with the same id in separate requests, in order', async () => {
  const cluster = new MiniCluster();
  const batcher = new TxnBatcher(cluster.client(), { inFlightMax: 1 });
  await Promise.all(['1', '2', '3'].map((value) => batcher.run('a', { success: [op.put('a', value)] })));
  expect([cluster.state, cluster.revision]).toEqual([{ a: '3' }, 4]);
});

test('commits the deletes of a batch in a full store', async () => {
  const { cluster, batcher, put } = setUp(
    (batch) => batch.some(({ requestTxn }) => requestTxn!.success[0]!.requestPut) && 'noSpace',
  );
  cluster.put('a', '');
  const results = await Promise.allSettled([put('b'), batcher.run('a', { success: [op.delete('a')] })]);
  expect(results).toMatchObject([{ reason: { code: 'noSpace' } }, { value: { succeeded: true } }]);
  expect(cluster.state).toEqual({});
});

test("learns the server's limit on operations per transaction", async () => {
  const { sizes, put } = setUp((batch) => batch.length > 10 && 'tooManyOps');
  const putAll = () => Promise.all(Array.from({ length: 32 }, (_, i) => put(`k${i}`)));
  await putAll();
  sizes.length = 0;
  await putAll();
  expect(sizes).toEqual([8, 8, 8, 8]);
});

test('a request without a response does not delay later ones', async () => {
  const { cluster, sizes, put } = setUp();
  cluster.network.dropsRequest = () => true;
  void put('stuck');
  await cluster.clock.run(0);
  cluster.network.dropsRequest = () => false;
  await cluster.clock.settle(Promise.all([put('a'), put('b')]));
  expect([sizes, Object.keys(cluster.state), cluster.clock.nowMs()]).toEqual([[1, 2], ['a', 'b'], 0]);
});

test('keeps the results of one half of a split batch when the other half fails', async () => {
  const { cluster, put } = setUp((batch) => {
    if (batch.length > 1) return 'tooManyOps';
    return batch[0]!.requestTxn!.success[0]!.requestPut!.key.toString() === 'b' && 'noLeader';
  });
  const results = await Promise.allSettled([put('a'), put('b')]);
  expect(results).toMatchObject([{ value: { succeeded: true } }, { reason: { code: 'noLeader' } }]);
  expect(cluster.state).toEqual({ a: '' });
});
