import { Compare, CompareCompareResult, InternalRaftRequest, RangeRequestSortTarget, TxnRequest } from '@quorate/proto';
import { beforeEach, expect, test } from 'vitest';
import { responseSizeOf } from './response-size.ts';
import { bytes, del, op, put, txn } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

const valueBytes = 10_000;
let machine: TestStateMachine;

beforeEach(async () => {
  machine = await TestStateMachine.open();
  for (let i = 0; i < 10; i++) machine.do({ put: put(`k${i}`, 'v'.repeat(valueBytes)) });
});

/** Returns the estimate as a number of values. */
function valuesIn(fields: Partial<InternalRaftRequest>, bytesMax = Number.POSITIVE_INFINITY): number {
  return Math.round(responseSizeOf(machine.store.read(), InternalRaftRequest.create(fields), bytesMax) / valueBytes);
}

test.for([
  ['a put', { put: put('k1') }, 0],
  ['a put with the previous value', { put: put('k1', '', { prevKv: true }) }, 1],
  ['a delete', { deleteRange: del('k', 'l') }, 0],
  ['a delete with previous values', { deleteRange: del('k', 'l', { prevKv: true }) }, 10],
  ['a range with a limit', { txn: txn(op.get('k', 'l', { limit: 3 })) }, 3],
  ['a range at an earlier revision', { txn: txn(op.del('k', 'l'), op.get('k', 'l', { revision: 3 })) }, 2],
  ['a range at a future revision', { txn: txn(op.get('k', 'l', { revision: 99 })) }, 0],
  ['a sorted range', { txn: txn(op.get('k', 'l', { sortTarget: RangeRequestSortTarget.MOD })) }, 10],
  ['a range of keys', { txn: txn(op.get('k', 'l', { keysOnly: true })) }, 0],
  ['a count', { txn: txn(op.get('k', 'l', { countOnly: true })) }, 0],
  ['a filtered range', { txn: txn(op.get('k', 'l', { minModRevision: 99 })) }, 0],
  ['ranges after a delete', { txn: txn(op.del('k', 'k6'), op.get('k', 'k6'), op.get('k6', 'l')) }, 4],
] as const)('estimates the response of %s', ([, fields, values]) => {
  expect(valuesIn(fields)).toBe(values);
});

test('counts the larger branch if it fits, and otherwise the one that would run', () => {
  const ifExists = (key: string) => {
    const compare = [Compare.create({ key: bytes(key), result: CompareCompareResult.GREATER, version: 0 })];
    return { txn: TxnRequest.create({ compare, success: [op.get('k', 'l')], failure: [op.get('k1')] }) };
  };
  const bytesMax = 5 * valueBytes;
  expect([valuesIn(ifExists('x')), valuesIn(ifExists('x'), bytesMax), valuesIn(ifExists('k1'), bytesMax)]).toEqual([
    10, 1, 5,
  ]);
});
