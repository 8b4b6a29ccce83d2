/** The checker must accept every correct history and report every violation. */
import { describe, expect, test } from 'vitest';
import { type Call, type CallResult, History } from './calls.ts';
import { checkRun, type Run } from './check-run.ts';
import { historyLines } from './lines.ts';
import { checkLeases, checkLocks, type LeaseHistory, type LockHold } from './locks-and-leases.ts';
import { WatchLog } from './watches.ts';

interface Step {
  readonly call: Call;
  /** Undefined if there was no response. */
  readonly result?: CallResult;
  /** Times are in milliseconds. */
  readonly from: number;
  readonly to: number;
  readonly member?: bigint;
  readonly cluster?: bigint;
}

function runOf(steps: readonly Step[], more: Partial<Run> = {}): Run {
  const calls = new History();
  for (const { call, result, from, to, member = 1n, cluster = 1n } of steps) {
    const operation = calls.begin(call, from, { client: 1, endpoint: `m${member}` });
    if (result === undefined) continue;
    calls.end(operation, { at: 'ok', result, from: { clusterId: cluster, memberId: member } }, to);
  }
  const end = { lastRevision: 20, kvs: undefined };
  return { calls, firstRevision: 5, watches: [], holds: [], leases: [], end, ...more };
}

const put = (key: string, value: string, revision: number | undefined, from: number): Step => ({
  call: { kind: 'put', key, value },
  ...(revision === undefined ? {} : { result: { kind: 'put', revision } }),
  from,
  to: from + 1,
});
const get = (key: string, revision: number, found: [string, number] | undefined, from: number): Step => ({
  call: { kind: 'get', key, serializable: false },
  result: { kind: 'get', revision, found: found && { value: found[0], modRevision: found[1] } },
  from,
  to: from + 1,
});
const stale = (step: Step): Step => ({ ...step, call: { kind: 'get', key: step.call.key, serializable: true } });

const texts = (run: Run): string[] => checkRun(run).map(({ text }) => text);

describe('checkRun accepts', () => {
  test('writes by other clients, and stale serializable reads from another member', () => {
    const steps = [
      put('a', '1', 7, 0),
      get('a', 9, ['1', 7], 2),
      { ...stale(get('a', 6, undefined, 4)), member: 2n },
      put('a', '2', 12, 6),
      { ...stale(get('a', 8, ['1', 7], 8)), member: 2n },
    ];
    expect(checkRun(runOf(steps))).toEqual([]);
  });

  test('calls without a response that took effect late or never', () => {
    const remove: Step = { call: { kind: 'delete', key: 'b' }, from: 0, to: 0 };
    const steps = [
      put('b', '0', 6, 0),
      put('a', '1', undefined, 2),
      put('a', '2', undefined, 2),
      get('a', 7, undefined, 4),
      get('a', 9, ['2', 8], 6),
      remove,
      get('b', 12, undefined, 8),
    ];
    expect(checkRun(runOf(steps))).toEqual([]);
  });
});

describe('checkRun reports', () => {
  test('responses from two clusters, before any other finding', () => {
    const steps = [put('a', '1', 7, 0), { ...get('a', 7, undefined, 2), member: 2n, cluster: 2n }];
    const [first, ...others] = checkRun(runOf(steps));
    expect(first).toMatchObject({ text: 'the endpoints belong to two clusters, 1 and 2', operations: [{}, {}] });
    expect(others.length).toBeGreaterThan(0);
  });

  test('independent servers that have the same IDs', () => {
    expect(texts(runOf([put('a', '1', 7, 0), put('a', '2', 7, 0)]))).toContain('two writes were given revision 7');
    expect(texts(runOf([put('a', '1', 7, 0), put('a', '2', 6, 2)]))[0]).toMatch(/^member 1 went back in time/);
  });

  test('a member whose revision goes backward, even in serializable reads', () => {
    const steps = [put('a', '1', 7, 0), stale(get('a', 7, ['1', 7], 2)), stale(get('a', 6, undefined, 4))];
    expect(texts(runOf(steps))[0]).toMatch(/^member 1 went back in time: returned revision 6 although revision 7/);
  });

  test('a linearizable read from another member that misses a write', () => {
    const late = 'returned revision 6 although revision 7 was returned before it was invoked';
    const other = { ...get('b', 6, undefined, 2), member: 2n };
    expect(texts(runOf([put('a', '1', 7, 0), other]))).toEqual([late]);
    const [first] = checkRun(runOf([put('a', '1', 7, 0), other, { ...get('a', 6, undefined, 4), member: 2n }]));
    expect(first!.text).toBe(`a read missed a write: ${late}`);
    expect(first!.operations.map(({ call }) => [call.kind, call.key])).toEqual([
      ['put', 'a'],
      ['get', 'a'],
    ]);
  });

  test('a stale value at a new revision', () => {
    const steps = [put('a', '1', 7, 0), put('a', '2', 8, 2), get('a', 9, ['1', 7], 4)];
    expect(texts(runOf(steps))).toEqual(['read 1 of revision 7 at revision 9, expected 2 of revision 8']);
  });

  test('a value that no client wrote, and one that was read before it was written', () => {
    expect(texts(runOf([get('a', 9, ['x', 8], 0)]))).toEqual(['revision 8: no client wrote a=x']);
    const early = runOf([get('a', 9, ['1', 8], 0), put('a', '1', undefined, 2)]);
    expect(texts(early)).toEqual(['took effect at revision 8 before it was invoked']);
  });

  test('a partial multi-key write, and a compare-and-swap that ignored its condition', () => {
    const pairs = [
      ['a', '1'],
      ['b', '2'],
    ] as const;
    const fill: Step = {
      call: { kind: 'fill', key: '', pairs },
      result: { kind: 'fill', revision: 7 },
      from: 0,
      to: 1,
    };
    expect(texts(runOf([fill, get('b', 7, undefined, 2)]))).toEqual([
      'read nothing at revision 7, expected 2 of revision 7',
    ]);
    const call: Call = { kind: 'swap', key: 'a', expectModRevision: 6, value: '3' };
    const swap: Step = { call, result: { kind: 'swap', revision: 9, succeeded: true }, from: 2, to: 3 };
    expect(texts(runOf([fill, swap]))).toEqual(['took the wrong branch at revision 9']);
  });

  test('every violation in a long run', () => {
    const log = new WatchLog('w', { key: '', end: '\xff', noPut: false, noDelete: false, prevKv: false }, 5);
    const count = 150_000;
    log.progress(count + 10);
    const steps = Array.from({ length: count }, (_, i) => put(`${i % 1_000}`, `${i}`, i + 5, i * 2));
    const end = { lastRevision: count + 10, kvs: undefined };
    expect(checkRun(runOf(steps, { watches: [log], end }))).toHaveLength(count);
  });

  test('an event that a watch missed', () => {
    const log = new WatchLog('w', { key: '', end: '\xff', noPut: false, noDelete: false, prevKv: false }, 5);
    log.progress(20);
    expect(texts(runOf([put('a', '1', 7, 0)], { watches: [log] }))).toEqual(['w: received nothing at 7, expected a=1']);
  });
});

describe('locks and leases', () => {
  const hold = (client: number, fromRevision: number, toRevision: number): LockHold => ({
    by: { client, endpoint: 'm' },
    fromRevision,
    toRevision,
  });

  test('reports overlapping lock holders and accepts consecutive ones', () => {
    expect(checkLocks([hold(2, 8, 9), hold(1, 5, 7), hold(1, 10, 10)])).toEqual([]);
    expect(checkLocks([hold(1, 5, 12), hold(1, 6, 6), hold(2, 11, 14)])).toHaveLength(2);
  });

  const span = (invokeMs: number) => ({ invokeMs, returnMs: invokeMs + 10 });
  const lease = (
    reads: readonly [atMs: number, isThere: boolean][],
    more: Partial<LeaseHistory> = {},
  ): LeaseHistory => ({
    by: { client: 1, endpoint: 'm' },
    ttlMs: 2_000,
    renewals: [span(0), span(1_000)],
    revoked: undefined,
    reads: reads.map(([atMs, isThere]) => ({ ...span(atMs), isThere, term: 3 })),
    term: 3,
    ...more,
  });

  test('reports a key that expires before its lease or outlives it', () => {
    const afterElection = lease([[60_000, true]], { term: 2 });
    expect(
      checkLeases([
        lease([
          [2_900, true],
          [3_100, false],
        ]),
        lease([[4_500, true]]),
        afterElection,
      ]),
    ).toEqual([]);
    expect(checkLeases([lease([[2_900, false]])])[0]).toMatch(/gone 1910 ms after it had been renewed$/);
    const often = Array.from({ length: 14 }, (_, i): [number, boolean] => [1_500 + i * 1_000, true]);
    expect(checkLeases([lease(often)])[0]).toMatch(/still there 13490 ms after the last renewal$/);
    expect(checkLeases([lease([...often.slice(0, 3), [60_000, true]])])).toEqual([]);
    expect(checkLeases([lease([[1_600, true]], { revoked: span(1_500) })])[0]).toMatch(/after it had been revoked$/);
    expect(checkLeases([lease([[1_600, false]], { revoked: span(1_500) })])).toEqual([]);
  });
});

test('exports a history as one line per key, omitting non-linearizable calls', () => {
  const list: Step = {
    call: { kind: 'list', key: '', keys: ['a', 'b'], serializable: false },
    result: { kind: 'list', revision: 7, found: [['a', '1']] },
    from: 3,
    to: 4.5,
  };
  const swap: Step = {
    call: { kind: 'swap', key: 'a', expectModRevision: 7, expected: '1', value: '2' },
    result: { kind: 'swap', revision: 8, succeeded: false },
    from: 5,
    to: 6,
  };
  const { calls } = runOf([put('a', '1', undefined, 1), stale(get('a', 7, undefined, 2)), list, swap]);
  const times = { client: 1, callUs: 3_000, returnUs: 4_500, ok: true, revision: 7 };
  expect([...historyLines(calls)].map((line) => JSON.parse(line))).toEqual([
    { op: 'put', key: 'a', value: '1', client: 1, callUs: 1_000, returnUs: null, ok: false, revision: null },
    { op: 'get', key: 'a', value: '1', ...times },
    { op: 'get', key: 'b', value: null, ...times },
    {
      op: 'cas',
      key: 'a',
      value: '2',
      expected: '1',
      client: 1,
      callUs: 5_000,
      returnUs: 6_000,
      ok: false,
      revision: 8,
    },
  ]);
});
