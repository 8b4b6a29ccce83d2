import type { AuthRequests } from '@quorate/auth';
import {
  AlarmMember,
  AlarmRequest,
  AlarmRequestAlarmAction,
  AlarmResponse,
  AlarmType,
  CompactionResponse,
  DeleteRangeResponse,
  type InternalRaftRequest,
  KvError,
  LeaseRevokeRequest,
  MemberAttributesSet,
  MemberRecord,
  PutResponse,
  RangeResponse,
} from '@quorate/proto';
import { beforeEach, describe, expect, test } from 'vitest';
import { knownLeases } from './testing/arbitraries.ts';
import { del, get, op, put, txn } from './testing/requests.ts';
import { TestStateMachine } from './testing/test-state-machine.ts';

let machine: TestStateMachine;
beforeEach(async () => {
  machine = await TestStateMachine.open({ leases: knownLeases });
});

const header = (revision: number): unknown => ({ clusterId: 1n, memberId: 2n, raftTerm: 3, revision });

/** AuthApplier handles the user and role requests, and Deduplicator those of sessions. */
type Kind = Exclude<keyof InternalRaftRequest, 'header' | 'authenticate' | keyof AuthRequests | SessionField>;
type SessionField = 'requestId' | 'sessionOpen' | 'sessionExpiry';
type Rejection = 'noSpace' | 'corrupt';

/** A valid request of each kind, and its expected errors while alarms are active. */
const examples: { readonly [K in Kind]: readonly [NonNullable<InternalRaftRequest[K]>, ...Rejection[]] } = {
  put: [put('a'), 'noSpace', 'corrupt'],
  txn: [txn(op.put('a')), 'noSpace', 'corrupt'],
  deleteRange: [del('a'), 'corrupt'],
  range: [get('a'), 'corrupt'],
  compaction: [{ revision: 1, physical: false }, 'corrupt'],
  leaseGrant: [{ id: 9n, ttl: 5 }, 'noSpace', 'corrupt'],
  leaseRevoke: [{ id: 7n }, 'corrupt'],
  leaseCheckpoint: [{ checkpoints: [] }],
  alarm: [AlarmRequest.create()],
  memberAttributesSet: [MemberAttributesSet.create({ memberId: 1n, name: 'm' })],
  clusterVersionSet: [{ version: '3.6.0' }],
  downgradeInfoSet: [{ enabled: true, targetVersion: '3.5.0' }],
};

test.each(Object.entries(examples))('applies %s unless an alarm forbids it', async (kind, example) => {
  const [request, ...rejections] = example;
  const outcomeUnder = async (alarm: number): Promise<string> => {
    const machine = await TestStateMachine.open({ leases: knownLeases });
    const member = MemberRecord.create({ id: 1n, peerUrls: ['http://m'] });
    machine.members.apply({ kind: 'add', member, learnersMax: 0 });
    if (alarm !== AlarmType.NONE) machine.alarms.activate(5n, alarm);
    const outcome = machine.propose({ [kind]: request });
    return outcome instanceof KvError ? outcome.code : 'done';
  };
  const { NONE, NOSPACE, CORRUPT } = AlarmType;
  expect(await Promise.all([NONE, NOSPACE, CORRUPT].map(outcomeUnder))).toEqual([
    'done',
    rejections.includes('noSpace') ? 'noSpace' : 'done',
    rejections.includes('corrupt') ? 'corrupt' : 'done',
  ]);
});

describe('puts and deletes', () => {
  test('a put returns its revision, and the previous value on request', () => {
    const first = machine.do({ put: put('a', '1', { prevKv: true }) });
    expect(PutResponse.decode(first.response)).toEqual({ header: header(2), prevKv: undefined });
    const second = PutResponse.decode(machine.do({ put: put('a', '2', { prevKv: true }) }).response);
    expect(second).toMatchObject({ header: header(3), prevKv: { createRevision: 2, modRevision: 2, version: 1 } });
    expect(PutResponse.decode(machine.do({ put: put('a', '3') }).response).prevKv).toBeUndefined();
  });

  test('ignoreValue and ignoreLease keep the value or lease and replace the rest', () => {
    const now = (): unknown => RangeResponse.decode(machine.do({ range: get('a') }).response).kvs[0];
    machine.do({ put: put('a', '1', { lease: 7n }) });
    machine.do({ put: put('a', '', { ignoreValue: true }) });
    expect(now()).toMatchObject({ value: Buffer.from('1'), lease: 0n, version: 2 });
    machine.do({ put: put('a', '', { ignoreValue: true, lease: 7n }) });
    machine.do({ put: put('a', '2', { ignoreLease: true }) });
    expect(now()).toMatchObject({ value: Buffer.from('2'), lease: 7n, version: 4 });
    machine.do({ put: put('a', '3') });
    expect(now()).toMatchObject({ lease: 0n });
  });

  test.each<[string, Partial<InternalRaftRequest>, KvError]>([
    ['ignoreValue on a missing key', { put: put('x', '', { ignoreValue: true }) }, new KvError('keyNotFound')],
    ['an unknown lease', { put: put('x', '', { lease: 99n }) }, new KvError('leaseNotFound')],
    [
      'both errors: the lease error wins',
      { put: put('x', '', { lease: 99n, ignoreValue: true }) },
      new KvError('leaseNotFound'),
    ],
    ['a put without a key', { put: put('') }, new KvError('emptyKey')],
    ['a delete without a key', { deleteRange: del('') }, new KvError('emptyKey')],
    ['a range without a key', { range: get('') }, new KvError('emptyKey')],
    ['a range at a future revision', { range: get('a', '', { revision: 9 }) }, new KvError('futureRev')],
  ])('rejects %s', (_name, request, error) => {
    expect(machine.propose(request)).toEqual(error);
    expect(machine.store.currentRevision).toBe(1);
  });

  test('a delete returns the count, and the deleted pairs on request', () => {
    for (const key of ['a', 'b', 'c']) machine.do({ put: put(key, key) });
    const { response } = machine.do({ deleteRange: del('a', 'c', { prevKv: true }) });
    const decoded = DeleteRangeResponse.decode(response);
    expect(decoded).toMatchObject({ header: header(5), deleted: 2 });
    expect(decoded.prevKvs.map((kv) => kv.value.toString())).toEqual(['a', 'b']);
    const nothing = DeleteRangeResponse.decode(machine.do({ deleteRange: del('a', 'c', { prevKv: true }) }).response);
    expect(nothing).toEqual({ header: header(5), deleted: 0, prevKvs: [] });
  });
});

test('a compaction responds immediately and signals physical removal separately', async () => {
  for (const value of ['1', '2', '3']) machine.do({ put: put('a', value) });
  const { response, physical } = machine.do({ compaction: { revision: 4, physical: true } });
  expect(CompactionResponse.decode(response)).toEqual({ header: header(4) });
  let gone = false;
  physical!.then(() => (gone = true));
  await Promise.resolve();
  expect(gone).toBe(false);
  machine.settle();
  await physical;
  expect(machine.propose({ compaction: { revision: 4, physical: true } })).toEqual(new KvError('compacted'));
  expect(machine.propose({ compaction: { revision: 5, physical: true } })).toEqual(new KvError('futureRev'));
});

describe('alarms', () => {
  const { GET, ACTIVATE, DEACTIVATE } = AlarmRequestAlarmAction;
  const { NONE, NOSPACE, CORRUPT } = AlarmType;
  const send = (action: number, memberID: bigint, alarm: number): AlarmMember[] =>
    AlarmResponse.decode(machine.do({ alarm: AlarmRequest.create({ action, memberID, alarm }) }).response).alarms;
  const alarm = (memberID: bigint, type: number): AlarmMember => AlarmMember.create({ memberID, alarm: type });

  test('alarms are a set of pairs, and raising or disarming is idempotent', () => {
    expect(send(GET, 0n, NONE)).toEqual([]);
    expect(send(ACTIVATE, 5n, NOSPACE)).toEqual([alarm(5n, NOSPACE)]);
    expect(send(ACTIVATE, 5n, NOSPACE)).toEqual([alarm(5n, NOSPACE)]);
    expect(send(ACTIVATE, 0n, NOSPACE)).toEqual([alarm(0n, NOSPACE)]);
    expect(send(ACTIVATE, 5n, CORRUPT)).toEqual([alarm(5n, CORRUPT)]);
    expect(send(GET, 0n, NOSPACE)).toEqual([alarm(0n, NOSPACE), alarm(5n, NOSPACE)]);
    expect(send(GET, 9n, NONE)).toEqual([alarm(0n, NOSPACE), alarm(5n, NOSPACE), alarm(5n, CORRUPT)]);
    expect(send(DEACTIVATE, 5n, NOSPACE)).toEqual([alarm(5n, NOSPACE)]);
    expect(send(DEACTIVATE, 5n, NOSPACE)).toEqual([]);
    expect(send(GET, 0n, NONE)).toEqual([alarm(0n, NOSPACE), alarm(5n, CORRUPT)]);
  });

  test('NONE is neither an alarm nor a wildcard', () => {
    send(ACTIVATE, 5n, NOSPACE);
    expect(send(ACTIVATE, 5n, NONE)).toEqual([]);
    expect(send(DEACTIVATE, 5n, NONE)).toEqual([]);
    expect(send(7, 5n, NOSPACE)).toEqual([]);
    expect(send(GET, 0n, NONE)).toEqual([alarm(5n, NOSPACE)]);
  });

  test('the response has the local member’s header', () => {
    machine.do({ put: put('a') });
    const { response } = machine.do({ alarm: AlarmRequest.create({ action: ACTIVATE, memberID: 5n, alarm: NOSPACE }) });
    expect(AlarmResponse.decode(response)).toEqual({ header: header(2), alarms: [alarm(5n, NOSPACE)] });
  });
});

test('revoking a lease deletes its keys in one revision and in byte order, regardless of attach order', async () => {
  machine = await TestStateMachine.open({ leases: [7n], leaseKeys: ['b', 'c', 'a'] });
  for (const key of ['a', 'b', 'c']) machine.do({ put: put(key, '1') });
  machine.do({ leaseRevoke: LeaseRevokeRequest.create({ id: 7n }) });
  const { changes } = machine.store.changesFrom(5, { rowsMax: 10, sizeBytes: 1_000 });
  expect(changes.map(({ type, key, modRevision }) => `${type} ${key} at ${modRevision}`)).toEqual([
    'delete a at 5',
    'delete b at 5',
    'delete c at 5',
  ]);
});
