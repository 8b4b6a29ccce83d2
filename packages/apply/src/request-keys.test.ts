import { Compare, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, TxnRequest } from '@quorate/proto';
import { expect, test } from 'vitest';
import { RequestKeys } from './request-keys.ts';
import { bytes, del, op, put, txn } from './testing/requests.ts';

type Request = Partial<InternalRaftRequest>;

const leases = { attachedTo: (id: bigint) => (id === 1n ? ['leased'] : []) };
const revoke = { leaseRevoke: LeaseRevokeRequest.create({ id: 1n }) };
const grant = (id: bigint): Request => ({ leaseGrant: LeaseGrantRequest.create({ id }) });
const ifRange = (key: string, end: string, ...success: TxnRequest['success']): Request => ({
  txn: TxnRequest.create({ compare: [Compare.create({ key: bytes(key), rangeEnd: bytes(end) })], success }),
});

test.for<[string, Request, Request, boolean]>([
  ['the same key', { put: put('b', '') }, { deleteRange: del('b') }, true],
  ['a longer key', { put: put('bb', '') }, { deleteRange: del('b') }, false],
  ['a key in the range', { put: put('b', '') }, { deleteRange: del('a', 'c') }, true],
  ['the end of the range', { put: put('c', '') }, { deleteRange: del('a', 'c') }, false],
  ['an unbounded range', { put: put('\xff', '') }, { deleteRange: del('a', '\0') }, true],
  ['an empty range', { deleteRange: del('a', 'z') }, { deleteRange: del('c', 'b') }, false],
  ['an earlier comparison', ifRange('a', 'c', op.put('x', '')), { deleteRange: del('b') }, true],
  ['a later comparison', { put: put('b', '') }, ifRange('a', 'c', op.del('x')), true],
  ['an earlier read', { txn: txn(op.put('x', ''), op.get('b')) }, { deleteRange: del('b') }, true],
  ['a nested put', { txn: txn(op.txn([op.put('b', '')])) }, { deleteRange: del('b') }, true],
  ['the other branch', { put: put('b', '') }, { txn: TxnRequest.create({ failure: [op.del('b')] }) }, true],
  ['transactions of other keys', ifRange('a', 'b', op.put('x', '')), ifRange('b', 'c', op.del('y')), false],
  ['a put with the revoked lease', { put: put('b', '', { lease: 1n }) }, revoke, true],
  ['a put with another lease', { put: put('b', '', { lease: 2n }) }, revoke, false],
  ['a put of a key of the revoked lease', { put: put('leased', '') }, revoke, true],
  ['a grant of the revoked lease', grant(1n), revoke, true],
  ['a grant of another lease', grant(2n), revoke, false],
])('decides whether requests conflict: %s', ([, earlier, later, conflicts]) => {
  const keys = new RequestKeys();
  keys.add(InternalRaftRequest.create(earlier));
  expect(keys.conflictsWith(InternalRaftRequest.create(later), leases)).toBe(conflicts);
});
