import type { Key } from '@quorate/base';
import {
  CompactionRequest,
  Compare,
  DeleteRangeRequest,
  InternalRaftRequest,
  type KvErrorCode,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  Permission,
  PermissionType,
  PutRequest,
  RangeRequest,
  RequestOp,
  services,
  TxnRequest,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { type Action, type AuthView, anonymous, type Caller, decide, type Subjects } from './decide.ts';
import { mergeRights, type Rights } from './rights.ts';

const revision = 7;
const grant = (permType: number, key: string, rangeEnd: string): Permission =>
  Permission.create({ permType, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });
const { READ, WRITE, READWRITE } = PermissionType;
const users: Readonly<Record<string, Rights>> = {
  root: mergeRights(['root'], []),
  reader: mergeRights(['readers'], [grant(READ, 'a', 'b')]),
  writer: mergeRights(['writers'], [grant(WRITE, 'a', 'b')]),
  both: mergeRights(['all'], [grant(READWRITE, 'a', 'b')]),
  other: mergeRights([], [grant(READWRITE, 'x', 'y')]),
};
const leases: ReadonlyMap<bigint, readonly Key[]> = new Map([
  [1n, []],
  [2n, ['a1', 'a2']],
  [3n, ['a1', 'x1']],
]);
const auth: AuthView = {
  enabled: true,
  revision,
  rightsOf: (user) => users[user],
  keysOf: (lease) => leases.get(lease) ?? [],
};
const callers: readonly Caller[] = [
  anonymous,
  ...['gone', 'reader', 'writer', 'both', 'other', 'root'].map((username) => ({ username, authRevision: revision })),
];

const key = Buffer.from('a1');
const rangeEnd = Buffer.from('a3');
const put = (more: Partial<PutRequest> = {}): PutRequest => PutRequest.create({ key, ...more });
const logged = InternalRaftRequest.create;
const txnOf = (op: Partial<RequestOp>): TxnRequest => TxnRequest.create({ failure: [RequestOp.create(op)] });
const compares = TxnRequest.create({ compare: [Compare.create({ key, rangeEnd })] });

// Expected result for each caller above: . allowed, d permission denied, e empty user, n user not
// found.
const cases: readonly { readonly [A in Action]: [string, A, Subjects[A], string] }[Action][] = [
  ['a put', 'propose', logged({ put: put() }), 'edd..d.'],
  ['a put with prevKv', 'propose', logged({ put: put({ prevKv: true }) }), 'eddd.d.'],
  ['a put with ignoreValue', 'propose', logged({ put: put({ ignoreValue: true }) }), 'edd..d.'],
  ['a put with a lease whose keys the caller may write', 'propose', logged({ put: put({ lease: 2n }) }), 'edd..d.'],
  ['a put with a lease that holds an inaccessible key', 'propose', logged({ put: put({ lease: 3n }) }), 'eddddd.'],
  ['a range', 'range', { key, rangeEnd }, 'ed.d.d.'],
  ['a range beyond the granted keys', 'range', { key, rangeEnd: Buffer.from('c') }, 'eddddd.'],
  ['a delete', 'propose', logged({ deleteRange: DeleteRangeRequest.create({ key, rangeEnd }) }), 'edd..d.'],
  [
    'a delete with prevKv',
    'propose',
    logged({ deleteRange: DeleteRangeRequest.create({ key, rangeEnd, prevKv: true }) }),
    'eddd.d.',
  ],
  ['a transaction that writes', 'propose', logged({ txn: txnOf({ requestPut: put() }) }), 'edd..d.'],
  ['a range proposed through the log', 'propose', logged({ range: RangeRequest.create({ key }) }), 'ed.d.d.'],
  ['a lease revocation', 'propose', logged({ leaseRevoke: LeaseRevokeRequest.create({ id: 3n }) }), 'eddddd.'],
  ['a lease grant', 'propose', logged({ leaseGrant: LeaseGrantRequest.create() }), 'e......'],
  ['a compaction', 'propose', logged({ compaction: CompactionRequest.create() }), 'endddd.'],
  ['an empty transaction', 'txn', TxnRequest.create(), '.......'],
  ['a comparison', 'txn', compares, 'ed.d.d.'],
  ['a transaction with a range', 'txn', txnOf({ requestRange: RangeRequest.create({ key }) }), 'ed.d.d.'],
  ['a transaction with a put', 'txn', txnOf({ requestPut: put() }), 'edd..d.'],
  ['a put with prevKv in a transaction', 'txn', txnOf({ requestPut: put({ prevKv: true }) }), 'eddd.d.'],
  [
    'a put in a transaction with a lease that holds an inaccessible key',
    'txn',
    txnOf({ requestPut: put({ lease: 3n }) }),
    'eddddd.',
  ],
  ['a delete in a transaction', 'txn', txnOf({ requestDeleteRange: DeleteRangeRequest.create({ key }) }), 'edd..d.'],
  ['a nested transaction', 'txn', txnOf({ requestTxn: txnOf({ requestTxn: compares }) }), 'ed.d.d.'],
  ['revoking a lease without keys', 'changeLease', 1n, 'e......'],
  ['revoking a lease with keys', 'changeLease', 2n, 'edd..d.'],
  ['revoking a nonexistent lease', 'changeLease', 9n, 'e......'],
  ['reading key names', 'readKeys', [key, Buffer.from('a2')], 'ed.d.d.'],
  ['reading an empty list of key names', 'readKeys', [], 'e......'],
  ['listing leases', 'readLeases', [1n, 2n], 'ed.d.d.'],
  ['listing leases when one holds an inaccessible key', 'readLeases', [2n, 3n], 'eddddd.'],
  ['reading a user', 'readUser', 'reader', 'en.ddd.'],
  ['reading a role', 'readRole', 'readers', 'en.ddd.'],
  ['an action open to all users', 'anything', undefined, 'e......'],
  ['a root-only action', 'administer', undefined, 'endddd.'],
];
const letters: Readonly<Partial<Record<KvErrorCode, string>>> = {
  permissionDenied: 'd',
  userEmpty: 'e',
  userNotFound: 'n',
  authOldRevision: 'o',
};

const verdicts = (view: AuthView, by: readonly Caller[], [, action, subject]: (typeof cases)[number]): string =>
  by
    .map((caller) => decide(view, caller, action, subject))
    .map((code) => (code === undefined ? '.' : letters[code]))
    .join('');

test.each(cases)('%s', (...one) => {
  expect(verdicts(auth, callers, one as (typeof cases)[number])).toBe(one[3]);
});

test('allows everything while authentication is disabled', () => {
  for (const one of cases) expect(verdicts({ ...auth, enabled: false }, callers, one)).toBe('.......');
});

test('rejects key access with an old auth revision, even for root', () => {
  const late = callers.map((caller) => ({ ...caller, authRevision: Math.max(caller.authRevision - 1, 0) }));
  expect(verdicts(auth, late, cases[0]!)).toBe('eoooooo');
  expect(verdicts(auth, late, cases.at(-1)!)).toBe('endddd.');
});

test('a permission on all keys applies only to the current revision and the granted access type', () => {
  const every = (permType: number): Rights => mergeRights(['every'], [grant(permType, '\0', '\0')]);
  const view: AuthView = { ...auth, rightsOf: (user) => ({ w: every(WRITE), rw: every(READWRITE) })[user] };
  const verdict = (username: string, authRevision: number, request: PutRequest): KvErrorCode | undefined =>
    decide(view, { username, authRevision }, 'propose', logged({ put: request }));
  expect(verdict('w', revision, put())).toBe(undefined);
  expect(verdict('w', revision, put({ lease: 3n }))).toBe(undefined);
  expect(verdict('w', revision, put({ prevKv: true }))).toBe('permissionDenied');
  expect(verdict('rw', revision, put({ prevKv: true }))).toBe(undefined);
  expect(verdict('rw', revision - 1, put({ prevKv: true }))).toBe('authOldRevision');
  expect(verdict('gone', revision, put())).toBe('permissionDenied');
});

test('a readersAndWriters method requires both permissions on the requested keys', () => {
  // Pretend that proto/methods.json declares this for a proposed request.
  const { range } = services.kv.methods as { range: { access: string } };
  const { access } = range;
  try {
    range.access = 'readersAndWriters';
    const request = logged({ range: RangeRequest.create({ key, rangeEnd }) });
    const allowed = callers.filter((caller) => decide(auth, caller, 'propose', request) === undefined);
    expect(allowed.map(({ username }) => username)).toEqual(['both', 'root']);
  } finally {
    range.access = access;
  }
});

test('a transaction checks the keys of each lease once, and of every lease', () => {
  const listed: bigint[] = [];
  const keysOf = (lease: bigint): Iterable<Key> => {
    listed.push(lease);
    return auth.keysOf(lease);
  };
  const success = [2n, 2n, 1n, 2n, 3n].map((lease) => RequestOp.create({ requestPut: put({ lease }) }));
  const request = logged({ txn: TxnRequest.create({ success }) });
  const denial = decide({ ...auth, keysOf }, { username: 'both', authRevision: revision }, 'propose', request);
  expect([denial, listed]).toEqual(['permissionDenied', [2n, 1n, 3n]]);
});
