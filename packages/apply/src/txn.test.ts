/**
 * Transaction edge cases; semantics.test.ts has the randomized tests. Results match etcd 3.5.30
 * unless noted.
 */
import { finishSteps } from '@quorate/base';
import {
  Compare,
  InternalRaftRequest,
  KvError,
  type KvErrorCode,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import fc from 'fast-check';
import { beforeEach, describe, expect, test } from 'vitest';
import { BackendApplier } from './backend-applier.ts';
import { knownLeases, txnRequests } from './testing/arbitraries.ts';
import { bytes, nestedTxn, op, put, txn } from './testing/requests.ts';
import { dump, TestLeases, TestStateMachine, testPrefix } from './testing/test-state-machine.ts';
import { readonlyTxnResponse } from './txn.ts';

let machine: TestStateMachine;

/** Key a at revision 2 and 3 (version 2, value 2), b at 4 with lease 7. */
beforeEach(async () => {
  machine = await TestStateMachine.open({ leases: knownLeases });
  machine.do({ put: put('a', '1') });
  machine.do({ put: put('a', '2') });
  machine.do({ put: put('b', 'x', { lease: 7n }) });
});

const run = (request: TxnRequest): TxnResponse => TxnResponse.decode(machine.do({ txn: request }).response);

function rejection(request: TxnRequest): KvErrorCode | undefined {
  const before = machine.describe().replace(/^index.*/, '');
  const result = machine.propose({ txn: request });
  if (!(result instanceof KvError)) return undefined;
  expect(machine.describe().replace(/^index.*/, '')).toBe(before);
  return result.code;
}

describe('conditions', () => {
  const [equal, greater, less, notEqual] = [0, 1, 2, 3];
  const [version, create, mod, value, lease] = [0, 1, 2, 3, 4];
  const compare = (key: string, target: number, result: number, more: Partial<Compare> = {}): Compare =>
    Compare.create({ key: bytes(key), target, result, ...more });

  test.each<[string, Compare, boolean]>([
    ['version equal', compare('a', version, equal, { version: 2 }), true],
    ['version less', compare('a', version, less, { version: 2 }), false],
    ['create revision', compare('a', create, equal, { createRevision: 2 }), true],
    ['mod revision greater', compare('a', mod, greater, { modRevision: 2 }), true],
    ['value', compare('a', value, equal, { value: bytes('2') }), true],
    ['value less, by bytes', compare('a', value, less, { value: bytes('\xff') }), true],
    ['lease', compare('b', lease, equal, { lease: 7n }), true],
    ['lease, ordered as signed numbers', compare('b', lease, greater, { lease: 2n ** 64n - 1n }), true],
    ['no lease is lease 0', compare('a', lease, equal), true],
    ['a missing key has create revision 0', compare('x', create, equal, { createRevision: 0 }), true],
    ['a missing key has version 0', compare('x', version, less, { version: 1 }), true],
    ['EQUAL on the value of a missing key is false', compare('x', value, equal, { value: bytes('') }), false],
    ['NOT_EQUAL on the value of a missing key is false', compare('x', value, notEqual, { value: bytes('1') }), false],
    [
      'a range fails if any key does not match',
      compare('a', version, greater, { rangeEnd: bytes('z'), version: 1 }),
      false,
    ],
    [
      'a range succeeds if every key matches',
      compare('a', version, greater, { rangeEnd: bytes('z'), version: 0 }),
      true,
    ],
    ['an empty range is a missing key', compare('c', create, equal, { rangeEnd: bytes('d') }), true],
    ['an inverted range is a missing key', compare('c', create, equal, { rangeEnd: bytes('a') }), true],
    ['the value of an empty range', compare('c', value, notEqual, { rangeEnd: bytes('d') }), false],
    ['an operand of the wrong type counts as zero', compare('a', value, equal, { createRevision: 2 }), false],
    ['a missing operand counts as zero', compare('x', mod, equal), true],
    ['an unknown operator holds', compare('a', mod, 9, { modRevision: 77 }), true],
    ['an unknown target compares 0 with 0', compare('a', 9, equal, { modRevision: 77 }), true],
    ['NOT_EQUAL on an unknown target is false', compare('a', 9, notEqual, { modRevision: 77 }), false],
  ])('%s', (_name, condition, succeeded) => {
    expect(run(TxnRequest.create({ compare: [condition] })).succeeded).toBe(succeeded);
  });

  test('evaluates a comparison over a range larger than one chunk', () => {
    for (let i = 0; i < 600; i++)
      machine.do({ put: put(`k${String(i).padStart(3, '0')}`, i === 599 ? 'odd' : 'even') });
    const all = (text: string): Compare => compare('k', value, equal, { rangeEnd: bytes('l'), value: bytes(text) });
    expect(run(TxnRequest.create({ compare: [all('even')] })).succeeded).toBe(false);
    machine.do({ put: put('k599', 'even') });
    expect(run(TxnRequest.create({ compare: [all('even')] })).succeeded).toBe(true);
  });

  test('all comparisons must hold, and an empty list succeeds', () => {
    const yes = compare('x', version, equal);
    const no = compare('x', version, notEqual);
    expect(run(TxnRequest.create({ compare: [yes, no] })).succeeded).toBe(false);
    expect(run(TxnRequest.create({ compare: [] })).succeeded).toBe(true);
  });

  test('nested comparisons see the state from before the transaction', () => {
    const nested = TxnRequest.create({
      compare: [compare('new', create, equal)],
      success: [op.put('seen', 'before')],
      failure: [op.put('seen', 'after')],
    });
    const response = run(txn(op.put('new'), RequestOp.create({ requestTxn: nested })));
    expect(response.responses[1]!.responseTxn).toMatchObject({ succeeded: true });
  });
});

describe('operations', () => {
  test('later operations see earlier ones, all at one revision', () => {
    const { header, responses } = run(
      txn(op.put('c', '1'), op.get('c'), op.del('a', 'b'), op.get('a', '\0'), op.put('d', '', { prevKv: true })),
    );
    expect(header).toMatchObject({ revision: 5 });
    expect(responses[1]!.responseRange!.kvs).toMatchObject([{ modRevision: 5, version: 1 }]);
    expect(responses[2]!.responseDeleteRange).toMatchObject({ deleted: 1, header: { revision: 5 } });
    expect(responses[3]!.responseRange!.kvs.map((kv) => kv.key.toString())).toEqual(['b', 'c']);
    expect(responses[4]!.responsePut!.prevKv).toBeUndefined();
    expect(machine.store.currentRevision).toBe(5);
  });

  test('each operation reports the revision it saw, and a nested transaction reports none', () => {
    const { responses } = run(txn(op.del('none'), op.get('a'), op.put('c'), op.del('none'), op.txn([op.get('c')])));
    expect(
      responses.map((one) => one.responseDeleteRange ?? one.responseRange ?? one.responsePut ?? one.responseTxn),
    ).toMatchObject(
      [4, 4, 5, 5, 0].map((revision) => ({ header: { revision, clusterId: 0n, memberId: 0n, raftTerm: 0 } })),
    );
  });

  test('without a change there is no new revision', () => {
    expect(run(txn(op.del('none'), op.get('a')))).toMatchObject({ header: { revision: 4 } });
    expect(run(txn())).toMatchObject({ header: { revision: 4 }, succeeded: true, responses: [] });
  });

  test('validates and executes only the branch taken', () => {
    const untaken = [op.get('a', '', { revision: 99 }), op.put('x', '', { lease: 99n })];
    expect(run(TxnRequest.create({ success: [op.put('c')], failure: untaken })).succeeded).toBe(true);
  });

  test('executes the deepest allowed nesting', () => {
    const response = run(nestedTxn(32, op.put('deep')));
    expect(response.header!.revision).toBe(5);
  });
});

describe('rejected transactions change nothing', () => {
  test.each<[string, TxnRequest, KvErrorCode]>([
    ['a future revision', txn(op.put('c'), op.get('a', '', { revision: 5 })), 'futureRev'],
    ['the revision being written', txn(op.put('c'), op.get('c', '', { revision: 5 })), 'futureRev'],
    ['an unknown lease', txn(op.put('c'), op.put('d', '', { lease: 99n })), 'leaseNotFound'],
    ['ignoreValue on a missing key', txn(op.put('c'), op.put('d', '', { ignoreValue: true })), 'keyNotFound'],
    [
      'two errors in one put: the lease error wins',
      txn(op.put('c', '', { lease: 99n, ignoreValue: true })),
      'leaseNotFound',
    ],
    [
      'two invalid puts: the first error wins',
      txn(op.put('c', '', { ignoreValue: true }), op.put('d', '', { lease: 99n })),
      'keyNotFound',
    ],
    [
      'an invalid range before an invalid put: the range error wins',
      txn(op.get('a', '', { revision: 9 }), op.txn([op.put('d', '', { lease: 99n })])),
      'futureRev',
    ],
    [
      'two invalid ranges: the first error wins, nested or not',
      txn(op.txn([op.get('a', '', { revision: 9 })]), op.get('a', '', { revision: -2 })),
      'futureRev',
    ],
    ['nested', txn(op.put('c'), op.txn([op.txn([op.get('a', '', { revision: 9 })])])), 'futureRev'],
    // etcd 3.5.30 panics here, because its duplicate key check does not handle a range end of "\0".
    [
      'ignoreValue on a key that the transaction deletes',
      txn(op.del('a', '\0'), op.put('a', '', { ignoreValue: true })),
      'keyNotFound',
    ],
    // The API layer never proposes these, but apply must not assume that entries are valid.
    ['an empty operation', txn(op.put('c'), RequestOp.create()), 'keyNotFound'],
    ['a put without a key', txn(op.put('c'), op.put('')), 'emptyKey'],
    ['a range without a key', txn(op.put('c'), op.get('')), 'emptyKey'],
    ['a delete without a key', txn(op.put('c'), op.del('')), 'emptyKey'],
    ['an unknown sort order', txn(op.put('c'), op.get('a', '', { sortOrder: 9 })), 'invalidSortOption'],
  ])('%s', (_name, request, code) => {
    expect(rejection(request)).toBe(code);
  });

  test('a negative revision counts as compacted, unlike in a plain range', () => {
    expect(rejection(txn(op.get('a', '', { revision: -1 })))).toBeUndefined();
    expect(rejection(txn(op.get('a', '', { revision: -2 })))).toBe('compacted');
    machine.do({ compaction: { revision: 0, physical: false } });
    expect(rejection(txn(op.get('a', '', { revision: -1 })))).toBe('compacted');
    const view = machine.store.read();
    expect(() =>
      finishSteps(readonlyTxnResponse(view, txn(op.get('a', '', { revision: -1 })), testPrefix, 500)),
    ).toThrow(new KvError('compacted'));
  });

  test('a range below the compact revision rejects the transaction, even if it also writes', () => {
    machine.do({ compaction: { revision: 3, physical: false } });
    expect(rejection(txn(op.put('c'), op.get('a', '', { revision: 2 })))).toBe('compacted');
    expect(rejection(txn(op.put('c'), op.get('a', '', { revision: 3 })))).toBeUndefined();
  });
});

test('a read-only transaction gives the same response from a view as through the log', () => {
  const request = TxnRequest.create({
    compare: [Compare.create({ key: bytes('a'), target: 0, result: 1, version: 1 })],
    success: [op.get('a', '\0', { limit: 1 }), op.get('b', '', { revision: 3 })],
  });
  expect(finishSteps(readonlyTxnResponse(machine.store.read(), request, testPrefix, 500))).toEqual(
    machine.do({ txn: request }).response,
  );
});

test('comparisons on many small ranges take several steps, and all of them count', () => {
  const exists = Compare.create({ key: bytes('a'), rangeEnd: bytes('c'), target: 0, result: 1, version: 0 });
  const respond = (last: Compare) => {
    const request = TxnRequest.create({ compare: [...Array(9_999).fill(exists), last] });
    return readonlyTxnResponse(machine.store.read(), request, testPrefix, 500);
  };
  const succeeds = (last: Compare): boolean => TxnResponse.decode(finishSteps(respond(last))!).succeeded;
  // Each comparison reads two rows, and a step ends after 256.
  expect([...respond(exists)]).toHaveLength(Math.floor(10_000 / 129));
  expect([succeeds(exists), succeeds({ ...exists, version: 1 })]).toEqual([true, false]);
});

test('reads and value comparisons of many single keys take several steps, and all of them count', () => {
  const respond = (request: Partial<TxnRequest>) =>
    readonlyTxnResponse(machine.store.read(), TxnRequest.create(request), testPrefix, 500);
  const responseTo = (request: Partial<TxnRequest>) => TxnResponse.decode(finishSteps(respond(request))!);
  const success = Array(1_000).fill(op.get('a'));
  const equals = Compare.create({ key: bytes('a'), target: 3, result: 0, value: bytes('2') });
  const compare = Array(1_000).fill(equals);
  expect([[...respond({ success })].length, [...respond({ compare })].length]).toEqual([7, 7]);
  expect([...respond({ compare: compare.slice(0, 128), success: success.slice(0, 128) })]).toEqual([]);
  expect(responseTo({ compare, success }).responses).toHaveLength(1_000);
  expect(responseTo({ compare: [...compare, { ...equals, value: bytes('1') }] }).succeeded).toBe(false);
});

test('a transaction has the same effect whether or not a caller is waiting', async () => {
  const requests = fc.array(txnRequests, { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.asyncProperty(requests, fc.integer({ min: 0, max: 4 }), async (history, compactTo) => {
      const outcomes: string[][] = [];
      const states: string[] = [];
      for (const responseBytesMax of [Number.POSITIVE_INFINITY, 0]) {
        const one = await TestStateMachine.open({ leases: knownLeases });
        for (const key of ['a', 'b', 'ab']) one.do({ put: put(key, key) });
        if (compactTo > 0) one.do({ compaction: { revision: compactTo, physical: false } });
        const applier = new BackendApplier({ ...one, leases: new TestLeases(knownLeases, one.backend) });
        outcomes.push(history.map((request) => outcomeOf(applier, request, responseBytesMax)));
        states.push(dump(one.backend));
      }
      expect(outcomes[1]).toEqual(outcomes[0]);
      expect(states[1]).toBe(states[0]);
    }),
    { numRuns: 500 },
  );
});

function outcomeOf(applier: BackendApplier, request: TxnRequest, responseBytesMax: number): string {
  try {
    const begun = applier.apply(InternalRaftRequest.create({ txn: request }), responseBytesMax);
    const outcome = begun.op === 'steps' ? finishSteps(begun.steps) : begun;
    return `revision ${outcome.revision}`;
  } catch (error) {
    if (error instanceof KvError) return error.code;
    throw error;
  }
}
