import { buckets } from '@quorate/backend';
import { finishSteps } from '@quorate/base';
import {
  Compare,
  CompareCompareResult,
  CompareCompareTarget,
  DeleteRangeResponse,
  encodeRangeResponse,
  type InternalRaftRequest,
  noPrefix,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  RequestId,
  readKeyValueKey,
  SessionRecord,
  TxnRequest,
} from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { RangeScan, rangeInSteps, rangeParts } from './range.ts';
import { resultBytesOf } from './response.ts';
import { ResponseLimit, sizeOfRows } from './response-limit.ts';
import { RowSorter } from './row-sorter.ts';
import { knownLeases, txnRequests } from './testing/arbitraries.ts';
import { bytes, del, get, op, put, txn } from './testing/requests.ts';
import { dump, TestStateMachine, type TestStateMachineOptions } from './testing/test-state-machine.ts';

type Request = Partial<InternalRaftRequest>;

const keyCount = 100;
const valueBytes = 50_000;
const { CREATE, MOD, VERSION, VALUE } = RangeRequestSortTarget;
const { DESCEND } = RangeRequestSortOrder;
const name = (i: number): string => `k${String(i).padStart(3, '0')}`;

async function filled(options: TestStateMachineOptions = {}): Promise<TestStateMachine> {
  const machine = await TestStateMachine.open(options);
  for (let i = 0; i < keyCount; i++) machine.propose({ put: put(name(i), 'v'.repeat(valueBytes)) });
  return machine;
}

/** Returns the number of key-value rows that `action` reads. */
function rowsReadBy({ backend }: TestStateMachine, action: () => void): number {
  const spy = vi.spyOn(backend, 'get');
  action();
  return spy.mock.calls.filter(([bucket]) => bucket === buckets.key).length;
}

/** Opens a session, and returns the ID of its first write. */
function openSession(machine: TestStateMachine, bytesMax: number): RequestId {
  machine.propose({ sessionOpen: SessionRecord.create({ secret: 42, bytesMax }) });
  return RequestId.create({ session: machine.loop.appliedIndex, secret: 42, sequence: 1 });
}

const readAll = op.get('k', 'l');
const each = <T>(make: (key: string) => T): T[] => Array.from({ length: keyCount }, (_, i) => make(name(i)));

describe.for<[string, Request]>([
  ['a transaction with a range', { txn: txn(op.put('a', ''), readAll) }],
  ['a nested range', { txn: txn(op.put('a', ''), op.txn([readAll])) }],
  ['a sorted range', { txn: txn(op.put('a', ''), op.get('k', 'l', { sortTarget: MOD })) }],
  ['many gets', { txn: txn(op.put('a', ''), ...each((key) => op.get(key))) }],
  ['many puts with previous values', { txn: txn(...each((key) => op.put(key, '', { prevKv: true }))) }],
  ['many deletes', { txn: txn(...each((key) => op.del(key, '', { prevKv: true }))) }],
  ['a range delete with previous values', { deleteRange: del('k', 'l', { prevKv: true }) }],
])('%s', ([, request]) => {
  test('reads little more than a session can store on a member without the caller', async () => {
    const machine = await filled({ memberId: 2n });
    const requestId = openSession(machine, 16 * 4 * valueBytes);
    const rows = rowsReadBy(machine, () => machine.propose({ ...request, requestId }));
    expect(rows).toBeGreaterThan(0);
    expect(rows).toBeLessThan(10);
    expect(machine.store.currentRevision).toBe(keyCount + 2);
  });

  test('reads nothing when its entry is replayed after the caller is gone', async () => {
    const machine = await filled({ responseBytesMax: 0 });
    expect(rowsReadBy(machine, () => machine.propose(request))).toBe(0);
  });

  test('is reported as applied if its response exceeds the limit', async () => {
    const machine = await filled({ responseBytesMax: 4 * valueBytes });
    expect(machine.do(request)).toMatchObject({ revision: keyCount + 2, oversized: { hasWritten: true } });
  });
});

test('an oversized transaction that takes a branch without writes is reported as such', async () => {
  const machine = await filled({ responseBytesMax: valueBytes });
  const request = TxnRequest.create({ success: [readAll], failure: [op.put('a', '')] });
  expect(machine.do({ txn: request }).oversized).toEqual({ hasWritten: false });
});

test('a range holds its small rows in one buffer per step, with the same response and the same count', async () => {
  const machine = await TestStateMachine.open();
  machine.propose({ txn: txn(...each((key) => op.put(key, key === name(30) ? 'v'.repeat(100_000) : 'v'))) });
  const [view, request] = [machine.store.read(), get('k', 'l')];
  const unpacked = rangeParts(view, request);
  let heldBytes = 0;
  const limit = new ResponseLimit(Number.POSITIVE_INFINITY, (bytes) => (heldBytes = bytes));
  const packed = finishSteps(rangeInSteps(view, request, 25, limit));
  // The step with the large row is not packed.
  expect(packed.kvs).toHaveLength(3 + 25);
  const [expected, actual] = [unpacked, packed].map((parts) => ({
    response: encodeRangeResponse({ headerPrefix: noPrefix, ...parts }).toString('latin1'),
    resultBytes: resultBytesOf(parts),
  }));
  expect(actual).toEqual(expected);
  expect(heldBytes).toBe(sizeOfRows(unpacked.kvs));
});

test('a range delete returns its packed rows as previous values', async () => {
  const machine = await TestStateMachine.open();
  machine.propose({ txn: txn(...each((key) => op.put(key, 'v'))) });
  const { prevKvs } = DeleteRangeResponse.decode(machine.do({ deleteRange: del('k', 'l', { prevKv: true }) }).response);
  expect(prevKvs.map(({ key }) => String(key))).toEqual(each((key) => key));
});

test('members store the same results whether they build a whole response or stop at the limit', async () => {
  const requests = fc.array(txnRequests, { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(requests, fc.integer({ min: 60, max: 260 }), async (history, resultBytesMax) => {
      const states: string[] = [];
      for (const options of [{}, { memberId: 2n }, { responseBytesMax: 100 }]) {
        const machine = await TestStateMachine.open({ ...options, leases: knownLeases });
        for (const key of ['a', 'b', 'ab']) machine.propose({ put: put(key, key.repeat(20)) });
        const id = openSession(machine, 16 * resultBytesMax);
        for (const [slot, request] of history.entries()) machine.propose({ txn: request, requestId: { ...id, slot } });
        await machine.commit();
        states.push(dump(machine.backend));
      }
      expect(new Set(states).size).toBe(1);
    }),
    { numRuns: 300 },
  );
});

test.for([
  { sortTarget: CREATE, sortOrder: DESCEND },
  { sortTarget: MOD, sortOrder: DESCEND },
  { sortTarget: VERSION, sortOrder: DESCEND, minModRevision: keyCount + 1 },
  { minCreateRevision: keyCount + 1 },
])('a range with %o reads only the row that it returns', async (options) => {
  const machine = await filled();
  let keys: string[] = [];
  const rows = rowsReadBy(machine, () => {
    keys = rangeParts(machine.store.read(), get('k', 'l', { ...options, limit: 1 })).kvs.map(readKeyValueKey);
  });
  expect({ keys, rows }).toEqual({ keys: [name(keyCount - 1)], rows: 1 });
});

test('sorting by value keeps only as many values as the limit', async () => {
  const { store } = await filled();
  const scan = new RangeScan(store.read(), get('k', 'l', { sortTarget: VALUE, sortOrder: DESCEND, limit: 2 }));
  scan.step();
  expect(scan.sorterBytes).toBeLessThan(4 * valueBytes);
  expect(scan.take().map(readKeyValueKey)).toEqual([name(0), name(1)]);
});

test('the sorter returns the first entries of a stable sort, however little of each value it keeps', () => {
  const values = fc.array(fc.stringMatching(/^[ab]{0,6}$/), { minLength: 1, maxLength: 40 });
  const memory = fc.oneof(fc.nat(200), fc.constant(Number.POSITIVE_INFINITY));
  fc.assert(
    fc.property(
      values,
      fc.integer({ min: 1, max: 40 }),
      fc.boolean(),
      memory,
      (all, limit, descending, valueBytesMax) => {
        const capacity = Math.min(limit, all.length);
        const sorter = new RowSorter({
          target: VALUE,
          descending,
          capacity,
          valueBytesMax,
          valueOf: (id) => bytes(all[id]!),
        });
        for (const id of all.keys()) sorter.add({ id, sizeBytes: 0, createRevision: 1, modRevision: 1, version: 1 });
        while (!sorter.step(3, 5));
        const expected = [...all.keys()].sort((a, b) => (descending ? -1 : 1) * bytes(all[a]!).compare(bytes(all[b]!)));
        expect(Array.from({ length: capacity }, (_, i) => sorter.idAt(i))).toEqual(expected.slice(0, capacity));
      },
    ),
    { numRuns: 500 },
  );
});

test('a comparison of a range reads no rows for revisions, and few at a time for values', async () => {
  const machine = await filled();
  const over = (more: Partial<Compare>): Request => {
    const compare = Compare.create({ key: bytes('k'), rangeEnd: bytes('l'), ...more });
    return { txn: TxnRequest.create({ compare: [compare], success: [op.put('a', '')] }) };
  };
  const exists = over({ target: CompareCompareTarget.CREATE, result: CompareCompareResult.GREATER, createRevision: 0 });
  expect(rowsReadBy(machine, () => machine.do(exists))).toBe(0);
  const equals = over({ target: CompareCompareTarget.VALUE, value: bytes('other') });
  expect(rowsReadBy(machine, () => machine.do(equals))).toBeLessThan(10);
});
