import {
  AuthenticateResponse,
  Authentication,
  AuthUserAddRequest,
  DeleteRangeRequest,
  type InternalRaftRequest,
  KvError,
  LeaseRevokeRequest,
  Permission,
  PermissionType,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from '@quorate/proto';
import { beforeEach, expect, test } from 'vitest';
import { TestStateMachine } from './testing/test-state-machine.ts';

let machine: TestStateMachine;
beforeEach(async () => {
  machine = await TestStateMachine.open({ leases: [7n], keysOf: () => ['z'] });
});

const key = Buffer.from('a');
const put = PutRequest.create({ key });
const user = (name: string): Partial<InternalRaftRequest> => ({
  authUserAdd: AuthUserAddRequest.create({ name, hashedPassword: 'aGFzaA==' }),
});
const login = (name: string): Partial<InternalRaftRequest> => ({
  authenticate: Authentication.create({ name, simpleToken: 'letters' }),
});

/** Returns the result of a request from `username`, by default at the current auth revision. */
function send(username: string, fields: Partial<InternalRaftRequest>, authRevision = machine.auth.revision): string {
  const result = machine.propose(fields, { username, authRevision: username === '' ? 0 : authRevision });
  return result instanceof KvError ? result.code : 'ok';
}

/** Creates root and a user `u` with write permission on `a`. */
function enable(): void {
  for (const name of ['root', 'u']) machine.do(user(name));
  machine.do({ authUserGrantRole: { user: 'root', role: 'root' } });
  machine.do({ authRoleAdd: { name: 'r' } });
  const perm = Permission.create({ key, permType: PermissionType.WRITE });
  machine.do({ authRoleGrantPermission: { name: 'r', perm } });
  machine.do({ authUserGrantRole: { user: 'u', role: 'r' } });
  machine.do({ authEnable: {} });
}

test('with auth enabled, checks the caller’s permissions at apply time', () => {
  machine.do({ put });
  enable();
  const range = RangeRequest.create({ key });
  const requests: readonly Partial<InternalRaftRequest>[] = [
    { put },
    { txn: TxnRequest.create({ failure: [RequestOp.create({ requestPut: put })] }) },
    { deleteRange: DeleteRangeRequest.create({ key }) },
    { range },
    { leaseRevoke: LeaseRevokeRequest.create({ id: 7n }) },
    user('other'),
  ];
  const observed = (username: string): string[] => requests.map((request) => send(username, request));
  expect(observed('')).toEqual(requests.map(() => 'userEmpty'));
  expect(observed('u')).toEqual(['ok', 'ok', 'ok', 'permissionDenied', 'permissionDenied', 'permissionDenied']);
  expect(observed('root')).toEqual(requests.map(() => 'ok'));
});

test('rejects an entry authorized at an older auth revision', () => {
  enable();
  const { revision } = machine.auth;
  expect(send('u', { put }, revision)).toBe('ok');
  expect(send('root', { authRoleAdd: { name: 'other' } })).toBe('ok');
  expect(send('u', { put }, revision)).toBe('authOldRevision');
  expect(send('root', { authDisable: {} })).toBe('ok');
  expect(send('', { put })).toBe('ok');
});

test('authentication returns a token that contains the entry index', () => {
  machine.do(user('u'));
  expect(machine.propose(login('u'))).toEqual(new KvError('authNotEnabled'));
  machine.do({ authUserDelete: { name: 'u' } });
  enable();
  machine.logins.length = 0;
  expect(send('', login('nobody'))).toBe('authFailed');
  const { token } = AuthenticateResponse.decode(machine.do(login('u')).response);
  expect(token).toBe(`letters.${machine.loop.appliedIndex}`);
  expect(machine.logins).toEqual([`u ${token}`]);
});

test('notifies the listener when tokens are invalidated or permissions are reduced', () => {
  enable();
  machine.logins.length = 0;
  send('root', { authUserChangePassword: { name: 'u', password: '', hashedPassword: '' } });
  send('root', { authRoleAdd: { name: 'more' } });
  send('root', { authUserRevokeRole: { name: 'u', role: 'r' } });
  send('root', { authUserDelete: { name: 'u' } });
  send('root', { authDisable: {} });
  expect(machine.logins).toEqual(['-u', 'narrowed', '-u', 'narrowed', '-all']);
});
