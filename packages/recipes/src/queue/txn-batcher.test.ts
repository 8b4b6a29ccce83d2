import { KvError, op } from '@quorate/client';
import { expect, test } from 'vitest';
import { QueueCluster } from './testing/queue-cluster.ts';
import { TxnBatcher } from './txn-batcher.ts';

test('isolates a rejected transaction, and gives its error the stack of the caller', async () => {
  const cluster = new QueueCluster();
  const batcher = new TxnBatcher(cluster.db);
  const write = async (key: string, lease = 0n) =>
    batcher.run(key, { compare: [], success: [op.put(key, '', { lease })] });
  const results = await Promise.allSettled([write('a'), write('b', 5n), write('c')]);
  expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  expect(Object.keys(cluster.state)).toEqual(['a', 'c']);
  const reasons = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
  expect(reasons).toEqual([expect.any(KvError)]);
  expect(reasons[0].stack).toContain('txn-batcher.test.ts');
});

test('sends transactions with the same id in separate requests, in order', async () => {
  const cluster = new QueueCluster();
  const batcher = new TxnBatcher(cluster.db);
  await Promise.all(['1', '2', '3'].map((value) => batcher.run('a', { compare: [], success: [op.put('a', value)] })));
  expect([cluster.state, cluster.revision]).toEqual([{ a: '3' }, 4]);
});

test('commits the deletes of a batch in a full store', async () => {
  const cluster = new QueueCluster();
  cluster.put('a', '');
  cluster.isFull = true;
  const batcher = new TxnBatcher(cluster.db);
  const results = await Promise.allSettled([
    batcher.run('b', { compare: [], success: [op.put('b', '')] }),
    batcher.run('a', { compare: [], success: [op.delete('a')] }),
  ]);
  expect(results).toMatchObject([{ reason: { code: 'noSpace' } }, { value: { succeeded: true } }]);
  expect(cluster.state).toEqual({});
});
