import { TxnRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import { MiniCluster } from '../testing/mini-cluster.ts';
import { type CompareOperator, compare, op } from './txn.ts';

test('a comparison sets only the field of its target', () => {
  expect(compare.version('k', '=', 1)).toMatchObject({ target: 0, result: 0, version: 1, value: undefined });
  expect(compare.createRevision('k', '>', 2)).toMatchObject({ target: 1, result: 1, createRevision: 2 });
  expect(compare.modRevision('k', '<', 3)).toMatchObject({ target: 2, result: 2, modRevision: 3 });
  expect(compare.value('k', '!=', 'v')).toMatchObject({ target: 3, result: 3, value: Buffer.from('v') });
  expect(compare.lease('k', '=', 4n)).toMatchObject({ target: 4, lease: 4n, key: Buffer.from('k') });
});

test('rejects an unknown operator instead of treating it as =', () => {
  for (const operator of ['>=', '!==', 'toString'] as unknown as CompareOperator[]) {
    expect(() => compare.version('k', operator, 1)).toThrow(
      `a comparison must be one of =, !=, <, >, not "${operator}"`,
    );
  }
  expect(compare.version('k', '==' as CompareOperator, 1).result).toBe(0);
});

test('encodes a comparison with zero explicitly', () => {
  const sent = TxnRequest.decode(TxnRequest.encode(TxnRequest.create({ compare: [compare.version('k', '=', 0)] })));
  expect(sent.compare[0]!.version).toBe(0);
});

test('wraps requests in operations and nests transactions', () => {
  const nested = op.txn({ success: [op.delete('a', { prefix: true, prevKv: true })], failure: [op.get('b')] });
  const sent = TxnRequest.decode(TxnRequest.encode(TxnRequest.create({ success: [op.put('k', 'v'), nested] })));
  expect(sent.success[0]!.requestPut).toMatchObject({ key: Buffer.from('k'), value: Buffer.from('v') });
  expect(sent.success[1]!.requestTxn!.success[0]!.requestDeleteRange).toMatchObject({ prevKv: true });
  expect(sent.success[1]!.requestTxn!.failure[0]!.requestRange!.key).toEqual(Buffer.from('b'));
});

test('accepts readonly arrays of comparisons and operations', async () => {
  const cluster = new MiniCluster();
  const isNew = Object.freeze([compare.version('a', '=', 0)]);
  const nested = Object.freeze([op.put('b', '2')]);
  const success = Object.freeze([op.put('a', '1'), op.txn({ success: nested })]);
  await cluster.client().kv.txn({ compare: isNew, success, failure: nested });
  expect(cluster.state).toEqual({ a: '1', b: '2' });
});
