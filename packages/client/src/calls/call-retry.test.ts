import { type AnyMethod, Status, services } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { RpcError } from '../common/errors.ts';
import { compare, op } from '../kv/txn.ts';
import { isRead, isRetryable } from './call-retry.ts';

function failed(status: number, sent: boolean): RpcError {
  return new RpcError({ status: status as 14, details: 'text', endpoint: 'a:1', sent });
}

describe('isRead', () => {
  test('classifies methods that always read and methods that may write', () => {
    const methods = Object.values(services).flatMap((service) => Object.values<AnyMethod>(service.methods));
    const requests = { action: 1, success: [op.put('k', 'v')], failure: [] };
    expect(methods.filter((method) => isRead(method, requests)).map((method) => method.name)).toEqual(
      expect.arrayContaining(['Range', 'MemberList', 'Status', 'HashKV', 'Snapshot', 'LeaseTimeToLive', 'AuthStatus']),
    );
    const writes = methods.filter((method) => !isRead(method, requests)).map((method) => method.name);
    expect(writes).toEqual(
      expect.arrayContaining([
        'Put',
        'DeleteRange',
        'Txn',
        'Compact',
        'LeaseGrant',
        'LeaseRevoke',
        'MemberAdd',
        'Alarm',
      ]),
    );
    expect(writes).toEqual(expect.arrayContaining(['Defragment', 'MoveLeader', 'Authenticate', 'Lock', 'Campaign']));
  });

  test('a transaction is a read when no branch can write, at any depth', () => {
    const { txn } = services.kv.methods;
    const conditions = [compare.version('k', '=', 0)];
    expect(isRead(txn, { compare: conditions, success: [op.get('k')], failure: [] })).toBe(true);
    expect(isRead(txn, { compare: [], success: [], failure: [] })).toBe(true);
    expect(isRead(txn, { compare: [], success: [op.get('k')], failure: [op.delete('k')] })).toBe(false);
    const nested = (inner: ReturnType<typeof op.get>) => ({
      compare: [],
      success: [op.txn({ failure: [inner] })],
      failure: [],
    });
    expect(isRead(txn, nested(op.get('k')))).toBe(true);
    expect(isRead(txn, nested(op.put('k', 'v')))).toBe(false);
  });

  test('listing alarms is a read, but activating and disarming them are not', () => {
    const { alarm } = services.maintenance.methods;
    expect([0, 1, 2].map((action) => isRead(alarm, { action }))).toEqual([true, false, false]);
  });
});

describe('isRetryable', () => {
  const write = { mode: 'safe', isRead: false } as const;
  const read = { mode: 'safe', isRead: true } as const;

  test('retries a write only if it was not sent', () => {
    expect(isRetryable(failed(Status.UNAVAILABLE, false), write)).toBe(true);
    expect(isRetryable(failed(Status.UNAVAILABLE, true), write)).toBe(false);
  });

  test('retries a read whenever the member is unavailable', () => {
    expect(isRetryable(failed(Status.UNAVAILABLE, true), read)).toBe(true);
  });

  test('retry "always" retries sent writes, and "never" disables retries', () => {
    expect(isRetryable(failed(Status.UNAVAILABLE, true), { mode: 'always', isRead: false })).toBe(true);
    expect(isRetryable(failed(Status.UNAVAILABLE, false), { mode: 'never', isRead: true })).toBe(false);
  });

  test('does not retry an error returned by a member', () => {
    for (const status of Object.values(Status).filter((code) => code !== Status.UNAVAILABLE)) {
      expect(isRetryable(failed(status, true), { mode: 'always', isRead: true })).toBe(false);
    }
    expect(isRetryable(new Error('decode'), read)).toBe(false);
  });
});
