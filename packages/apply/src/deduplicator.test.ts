import { buckets } from '@quorate/backend';
import {
  AlarmType,
  AuthUserAddRequest,
  Compare,
  CompareCompareTarget,
  DeleteRangeResponse,
  InternalRaftRequest,
  identifiedMethods,
  KvError,
  OpenSessionResponse,
  RequestHeader,
  RequestId,
  SessionRecord,
  sessionSlotsMax,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import fc from 'fast-check';
import { beforeEach, describe, expect, test } from 'vitest';
import type { ApplyResult } from './response.ts';
import { bytes, del, op, put, txn } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';
import { sessionBytes, slotBytes } from './write-sessions.ts';

type Request = Partial<InternalRaftRequest>;

let machine: TestStateMachine;
beforeEach(async () => {
  machine = await TestStateMachine.open({ leases: [7n] });
});

/** Opens a session, and returns the ID of its first write. */
function open(bytesMax = 1_000_000, caller: Partial<RequestHeader> = {}): RequestId {
  const result = machine.propose({ sessionOpen: SessionRecord.create({ secret: 42, bytesMax }) }, caller);
  if (result instanceof KvError) throw result;
  const { session, secret } = OpenSessionResponse.decode(result.response);
  return RequestId.create({ session, secret, sequence: 1 });
}

const retryOf = (id: RequestId): RequestId => ({ ...id, attempt: id.attempt + 1 });
const codeOf = (result: ApplyResult): string => (result instanceof KvError ? result.code : 'ok');
const send = (requestId: RequestId, request: Request): string => codeOf(machine.propose({ ...request, requestId }));

async function restart(): Promise<void> {
  await machine.commit();
  machine = await machine.afterCrash({ leases: [7n] });
}

function putIfAbsent(key: string): Request {
  const absent = Compare.create({ key: bytes(key), target: CompareCompareTarget.VERSION, version: 0 });
  return { txn: TxnRequest.create({ compare: [absent], success: [op.put(key, 'new')] }) };
}

describe.for([
  ['put', { put: put('a', 'new') }],
  ['put', { put: put('a', 'new', { prevKv: true }) }],
  ['deleteRange', { deleteRange: del('a', 'z', { prevKv: true }) }],
  ['txn', { txn: txn(op.get('a'), op.put('a', 'new'), op.txn([op.get('a')])) }],
  ['leaseGrant', { leaseGrant: { id: 9n, ttl: 5 } }],
  ['leaseRevoke', { leaseRevoke: { id: 7n } }],
] as const)('%s %#', ([kind, request]) => {
  test('a retry returns the original response, also after a commit, a compaction and a restart', async () => {
    const { response: codec } = [...identifiedMethods.values()].find(({ property }) => property === kind)!;
    machine.do({ put: put('a', 'old') });
    const requestId = open();
    const original = codec.decode(machine.do({ ...request, requestId }).response);
    const { revision } = machine.do({ put: put('a', 'later') });
    const retry = (): unknown => codec.decode(machine.do({ ...request, requestId: retryOf(requestId) }).response);

    expect(retry()).toEqual(original);
    machine.do({ compaction: { revision, physical: false } });
    await machine.commit();
    expect(retry()).toEqual(original);
    await restart();
    expect(retry()).toEqual(original);
    expect(machine.store.currentRevision).toBe(revision);
  });
});

test('a member without the caller stores the result of a write that takes several steps', async () => {
  machine = await TestStateMachine.open({ slice: { ms: 0, keys: 1 } });
  for (const key of 'abc') machine.do({ put: put(key) });
  const requestId = open();
  const request = { deleteRange: del('a', 'z', { prevKv: true }), requestId };
  const header = RequestHeader.create({ proposer: 2n });
  const entry = machine.nextEntry(InternalRaftRequest.encode(InternalRaftRequest.create({ ...request, header })));
  let steps = 1;
  while (!machine.loop.apply([entry])) steps++;
  const { deleted, prevKvs } = DeleteRangeResponse.decode(machine.do(request).response);
  expect([steps > 1, deleted, prevKvs.length]).toEqual([true, 3, 3]);
});

test.for(['staged', 'committed'])('a retry of a write whose %s result was erased is not applied', async (state) => {
  machine.do({ put: put('a', 'secret') });
  const id = open();
  const request = { put: put('a', 'new', { prevKv: true }) };
  send(id, request);
  if (state === 'committed') await machine.commit();
  const { sizeBytes } = machine.sessions;
  machine.sessions.eraseResults(machine.loop.appliedIndex);
  expect(send(retryOf(id), request)).toBe('requestIdExpired');
  await restart();
  expect([send(retryOf(id), request), machine.store.currentRevision]).toEqual(['requestIdExpired', 3]);
  machine.backend.visit(buckets.sessions, { from: '' }, ({ value }) => {
    expect(value.includes('secret')).toBe(false);
    return true;
  });
  // Otherwise members that erase at different times would evict different sessions.
  expect(machine.sessions.sizeBytes).toBe(sizeBytes);
  expect(send({ ...id, sequence: 2 }, request)).toBe('ok');
});

test('a crash loses a write together with its record', async () => {
  const id = open();
  await machine.commit();
  send(id, { put: put('a') });
  machine = await machine.afterCrash();
  expect([send(retryOf(id), { put: put('a') }), machine.store.currentRevision]).toEqual(['ok', 2]);
});

test('a delayed attempt is rejected after the next write of its slot', () => {
  const id = open();
  send({ ...id, sequence: 2 }, { put: put('a', 'second') });
  expect(send(id, { put: put('a', 'first') })).toBe('requestIdExpired');
  expect(send({ ...id, slot: 1 }, { put: put('a', 'in another slot') })).toBe('ok');
});

test('an attempt that changed nothing blocks earlier attempts, but not later ones', () => {
  const first = open();
  const second = retryOf(first);
  machine.do({ put: put('a') });
  expect(TxnResponse.decode(machine.do({ ...putIfAbsent('a'), requestId: second }).response).succeeded).toBe(false);
  machine.do({ deleteRange: del('a') });
  expect([first, second].map((id) => send(id, putIfAbsent('a')))).toEqual(['requestIdExpired', 'requestIdExpired']);
  const third = machine.do({ ...putIfAbsent('a'), requestId: retryOf(second) });
  expect(TxnResponse.decode(third.response).succeeded).toBe(true);
});

test('a rejection blocks earlier attempts, even once its cause is gone', () => {
  const id = open();
  const request = { put: put('a', 'v', { lease: 9n }) };
  expect(send(retryOf(id), request)).toBe('leaseNotFound');
  machine.do({ leaseGrant: { id: 9n, ttl: 5 } });
  expect(send(id, request)).toBe('requestIdExpired');
});

test.for(['alarm', 'quota'])('a full store (%s) replays an applied write and rejects a new one', (cause) => {
  const id = open();
  send(id, { put: put('a') });
  if (cause === 'alarm') machine.alarms.activate(5n, AlarmType.NOSPACE);
  const retry = { ...retryOf(id), isOverQuota: cause === 'quota' };
  expect(send(retry, { put: put('a') })).toBe('ok');
  expect(send({ ...retry, slot: 1 }, { put: put('b') })).toBe('noSpace');
  expect(machine.store.currentRevision).toBe(2);
});

test('rejects a wrong session, secret, slot or kind of write', () => {
  const id = open();
  send(id, { put: put('a') });
  const wrong = [{ session: 99 }, { secret: 43 }, { slot: sessionSlotsMax }];
  const codes = [
    ...wrong.map((one) => send({ ...id, ...one }, { put: put('a') })),
    send(id, { deleteRange: del('a') }),
  ];
  expect(new Set(codes)).toEqual(new Set(['requestIdExpired']));
  expect(machine.store.currentRevision).toBe(2);
});

test('a result goes only to its own user, and only while that user has permission', () => {
  const perm = { permType: 2, key: bytes('a'), rangeEnd: bytes('') };
  for (const name of ['root', 'alice']) {
    machine.do({ authUserAdd: AuthUserAddRequest.create({ name }) });
    machine.do({ authRoleAdd: { name } });
    machine.do({ authUserGrantRole: { user: name, role: name } });
  }
  machine.do({ authRoleGrantPermission: { name: 'alice', perm } });
  machine.do({ put: put('a', 'secret') });
  machine.do({ authEnable: {} });
  const as = (username: string): Partial<RequestHeader> => ({ username, authRevision: machine.auth.revision });
  const request = { put: put('a', 'v', { prevKv: true }), requestId: open(1_000_000, as('alice')) };

  // The member proposes an attempt with a stale auth revision again.
  expect(codeOf(machine.propose(request, { ...as('alice'), authRevision: 1 }))).toBe('authOldRevision');
  expect(codeOf(machine.propose(request, as('alice')))).toBe('ok');
  expect(codeOf(machine.propose(request, as('root')))).toBe('requestIdExpired');
  machine.propose({ authUserRevokeRole: { name: 'alice', role: 'alice' } }, as('root'));
  expect(codeOf(machine.propose(request, as('alice')))).toBe('permissionDenied');
});

describe('limits', () => {
  test('a large result is returned once, and its write is not applied again', () => {
    machine.do({ put: put('a', 'x'.repeat(1_000)) });
    const id = open(16_000);
    const request = { put: put('a', 'v', { prevKv: true }) };
    expect([send(id, request), send(retryOf(id), request)]).toEqual(['ok', 'requestIdExpired']);
    expect([machine.store.currentRevision, machine.sessions.sizeBytes]).toEqual([3, sessionBytes + slotBytes]);
  });

  test('expiry removes idle sessions, and the old results of active ones', async () => {
    const [idle, active] = [open(), open()];
    const request = { txn: txn(op.put('a')) };
    for (const id of [idle, active]) send(id, request);
    const index = machine.loop.appliedIndex;
    const recent = { ...active, slot: 1, sequence: 2 };
    send(recent, request);
    machine.do({ sessionExpiry: { index } });
    await restart();
    const codes = [idle, active, recent].map((id) => send(retryOf(id), request));
    expect(codes).toEqual(['requestIdExpired', 'requestIdExpired', 'ok']);
    expect([machine.sessions.count, machine.sessions.hasExpired(index)]).toEqual([1, false]);
    expect(machine.store.currentRevision).toBe(4);
  });

  test('stays within its size, applies no write twice, and is unaffected by restarts', async () => {
    const bytesMax = 3_000;
    const step = fc.record({ client: fc.nat(5), slot: fc.nat(2), sequence: fc.nat(4), restarts: fc.boolean() });
    const run = async (
      steps: readonly (typeof step extends fc.Arbitrary<infer T> ? T : never)[],
      restarts: boolean,
    ) => {
      machine = await TestStateMachine.open();
      const ids = new Map<number, RequestId>();
      const applied = new Set<string>();
      for (const [attempt, { client, slot, sequence, ...rest }] of steps.entries()) {
        if (!ids.has(client)) ids.set(client, open(bytesMax));
        const before = machine.store.currentRevision;
        send(
          { ...ids.get(client)!, slot, sequence, attempt },
          { put: put('a', 'x'.repeat(40 * slot), { prevKv: true }) },
        );
        if (machine.store.currentRevision > before) {
          expect(applied).not.toContain(`${client} ${slot} ${sequence}`);
          applied.add(`${client} ${slot} ${sequence}`);
        }
        expect(machine.sessions.sizeBytes).toBeLessThanOrEqual(bytesMax);
        if (restarts && rest.restarts) await restart();
      }
      await machine.commit();
      return { applied, size: machine.sessions.sizeBytes, rows: machine.backend.range(buckets.sessions, { from: '' }) };
    };
    const property = fc.asyncProperty(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      expect(await run(steps, true)).toEqual(await run(steps, false));
    });
    await fc.assert(property, { numRuns: 30 });
  });
});
