import {
  AlarmRequest,
  AlarmRequestAlarmAction,
  AlarmType,
  InternalRaftRequest,
  KvError,
  TxnRequest,
} from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { AlarmGuard } from './alarm-guard.ts';
import type { Applier, Outcome } from './applier.ts';
import { knownLeases } from './testing/arbitraries.ts';
import { bytes, del, get, op, put, txn } from './testing/requests.ts';
import { dump, TestStateMachine } from './testing/test-state-machine.ts';

const alarm = { memberID: 5n, alarm: AlarmType.NOSPACE };
const activate = AlarmRequest.create({ ...alarm, action: AlarmRequestAlarmAction.ACTIVATE });

/** A value large enough that its cost is significant. */
const heavy = 'x'.repeat(1000);

/** Cases that `backend-applier.test.ts` does not cover. */
const requests: Record<string, Partial<InternalRaftRequest>> = {
  'txn that puts': { txn: txn(op.put('a')) },
  'txn that puts in the branch not taken': {
    txn: TxnRequest.create({ success: [op.del('a')], failure: [op.put('b')] }),
  },
  'txn that puts three levels down': { txn: txn(op.txn([op.txn([op.get('a')], [op.put('a', heavy)])])) },
  'txn that deletes and reads': { txn: txn(op.del('a'), op.get('b')) },
  'empty txn': { txn: txn() },
};

const done: Outcome = { op: 'done', revision: 1 };
const lets: Applier = { apply: () => done };
const standing = (...types: number[]): TestStateMachine['alarms'] =>
  ({ any: (type: number) => types.includes(type) }) as unknown as TestStateMachine['alarms'];

function verdict(applier: Applier, fields: Partial<InternalRaftRequest>): string {
  try {
    return applier.apply(InternalRaftRequest.create(fields), Number.POSITIVE_INFINITY).op;
  } catch (error) {
    if (error instanceof KvError) return error.code;
    throw error;
  }
}

describe('requests that each alarm rejects and allows', () => {
  test.each(Object.keys(requests))('%s', (name) => {
    const request = requests[name]!;
    const noSpace = new AlarmGuard(lets, standing(AlarmType.NOSPACE));
    const corrupt = new AlarmGuard(lets, standing(AlarmType.CORRUPT));
    expect(verdict(noSpace, request)).toBe(name.includes('that puts') ? 'noSpace' : 'done');
    expect(verdict(corrupt, request)).toBe('corrupt');
  });

  test.each(Object.keys(requests))('%s without an alarm', (name) => {
    expect(verdict(new AlarmGuard(lets, standing(AlarmType.NONE)), requests[name]!)).toBe('done');
  });
});

test('a put fails with corrupt when both alarms are active', () => {
  const both = new AlarmGuard(lets, standing(AlarmType.NOSPACE, AlarmType.CORRUPT));
  expect(verdict(both, { put: put('a') })).toBe('corrupt');
});

test('an alarm from any member applies from the entry that raises it until it is disarmed', async () => {
  const machine = await TestStateMachine.open();
  const deactivate = AlarmRequest.create({ ...alarm, action: AlarmRequestAlarmAction.DEACTIVATE });
  machine.do({ put: put('a') });
  machine.do({ alarm: activate });
  expect(machine.propose({ put: put('a') })).toEqual(new KvError('noSpace'));
  machine.do({ deleteRange: del('a') });
  machine.do({ alarm: AlarmRequest.create({ ...deactivate, memberID: 6n }) });
  expect(machine.propose({ put: put('a') })).toEqual(new KvError('noSpace'));
  machine.do({ alarm: deactivate });
  machine.do({ put: put('a') });
});

test('the alarm error takes precedence over other put errors, as in etcd', async () => {
  const machine = await TestStateMachine.open({ leases: knownLeases });
  machine.do({ alarm: activate });
  expect(machine.propose({ put: put('missing', '', { ignoreValue: true, lease: 99n }) })).toEqual(
    new KvError('noSpace'),
  );
});

test('a member’s database size does not affect what it applies', async () => {
  const small = await TestStateMachine.open();
  const large = await TestStateMachine.open({ memberId: 1n });
  large.backend.sizeInUseBytes = () => 2 ** 50;
  large.backend.sizeBytes = () => 2 ** 50;
  for (const machine of [small, large]) machine.do({ put: put('a', heavy) });
  expect(dump(large.backend)).toBe(dump(small.backend));
  expect(large.alarms.list()).toEqual([]);
});

test('a NOSPACE alarm still rejects requests after a restart', async () => {
  const machine = await TestStateMachine.open();
  machine.do({ alarm: activate });
  await machine.commit();
  const restarted = await machine.afterCrash();
  expect(restarted.propose({ put: put('a') })).toEqual(new KvError('noSpace'));
  expect(restarted.do({ range: get('a', bytes('\0').toString()) }).revision).toBe(1);
});
