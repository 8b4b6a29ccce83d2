import { type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError, silentMeter } from '@quorate/base';
import {
  AuthRoleRevokePermissionRequest,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  KvError,
  Permission,
  PermissionType,
  UserAddOptions,
} from '@quorate/proto';
import { beforeEach, expect, test } from 'vitest';
import { AuthStore } from './auth-store.ts';
import type { AuthRequests } from './changes.ts';

let backend: Backend;
let auth: AuthStore;
const open = (): AuthStore => AuthStore.open({ backend, meter: silentMeter, keysOf: () => [] });
beforeEach(async () => {
  backend = await new MemoryBackendFactory().forProcess({}).open('db');
  auth = open();
});

const { READ, WRITE, READWRITE } = PermissionType;
const hash = Buffer.from('$2a$10$hash').toString('base64');
const user = (name: string): AuthRequests['authUserAdd'] => AuthUserAddRequest.create({ name, hashedPassword: hash });
const perm = (key: string, rangeEnd = '', permType: number = READ): Permission =>
  Permission.create({ permType, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });
const range = (role: string, key: string, rangeEnd = ''): AuthRequests['authRoleRevokePermission'] =>
  AuthRoleRevokePermissionRequest.create({ role, key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) });

/** Applies a request and returns the new revision or the error code. */
function change<Name extends keyof AuthRequests>(name: Name, request: AuthRequests[Name]): string | number {
  const before = auth.revision;
  try {
    auth.apply(name, request);
    return auth.revision;
  } catch (error) {
    expect(auth.revision).toBe(before);
    if (error instanceof KvError) return error.code;
    throw error;
  }
}

/** Returns all stored auth data. */
function rows(): unknown[] {
  return [buckets.auth, buckets.authUsers, buckets.authRoles].flatMap((bucket) => backend.range(bucket, { from: '' }));
}

test('a new store has revision 1 and writes nothing', () => {
  expect([auth.enabled, auth.revision, rows()]).toEqual([false, 1, []]);
  expect(change('authDisable', {})).toBe(1);
  expect(change('authEnable', {})).toBe('rootUserNotExist');
  expect(rows()).toEqual([]);
});

test('enabling auth requires the root user with the root role, and protects both while enabled', () => {
  expect(change('authUserAdd', user('root'))).toBe(2);
  expect(change('authEnable', {})).toBe('rootRoleNotExist');
  // The role need not exist.
  expect(change('authUserGrantRole', { user: 'root', role: 'root' })).toBe(3);
  expect(change('authRoleAdd', { name: 'root' })).toBe(4);
  expect(change('authEnable', {})).toBe(4);
  expect(change('authEnable', {})).toBe(4);
  expect(auth.enabled).toBe(true);
  expect(change('authUserDelete', { name: 'root' })).toBe('invalidAuthManagement');
  expect(change('authUserRevokeRole', { name: 'root', role: 'root' })).toBe('invalidAuthManagement');
  expect(change('authRoleDelete', { role: 'root' })).toBe('invalidAuthManagement');
  expect(change('authDisable', {})).toBe(5);
  expect(auth.enabled).toBe(false);
  expect(change('authRoleDelete', { role: 'root' })).toBe(6);
  expect(auth.users.get('root')!.roles).toEqual([]);
  expect(change('authUserDelete', { name: 'root' })).toBe(7);
});

test('users', () => {
  expect(change('authUserAdd', user(''))).toBe('userEmpty');
  expect(change('authUserAdd', user('é'.repeat(513)))).toBe('requestTooLarge');
  expect(change('authUserAdd', user('u'))).toBe(2);
  expect(change('authUserAdd', user('u'))).toBe('userAlreadyExist');
  const options = UserAddOptions.create({ noPassword: true });
  expect(change('authUserAdd', { ...user('card'), options })).toBe(3);
  expect([...auth.users.values()].map(({ password }) => password.toString())).toEqual(['$2a$10$hash', '']);
  const newPassword = (name: string): AuthUserChangePasswordRequest =>
    AuthUserChangePasswordRequest.create({ name, hashedPassword: Buffer.from('new').toString('base64') });
  expect(change('authUserChangePassword', newPassword('x'))).toBe('userNotFound');
  expect(auth.apply('authUserChangePassword', newPassword('u')).logsOut).toBe('u');
  expect(change('authUserChangePassword', newPassword('card'))).toBe(5);
  expect([...auth.users.values()].map(({ password }) => password.toString())).toEqual(['new', '']);
  expect(change('authUserDelete', { name: 'x' })).toBe('userNotFound');
  expect(auth.apply('authUserDelete', { name: 'u' }).logsOut).toBe('u');
  expect(auth.userNames).toEqual(['card']);
});

test('keeps a user’s roles sorted and ignores duplicate grants', () => {
  change('authUserAdd', user('u'));
  change('authRoleAdd', { name: 'b' });
  change('authRoleAdd', { name: 'a' });
  expect(change('authUserGrantRole', { user: 'x', role: 'a' })).toBe('userNotFound');
  expect(change('authUserGrantRole', { user: 'u', role: 'x' })).toBe('roleNotFound');
  expect(change('authUserGrantRole', { user: 'u', role: 'b' })).toBe(5);
  expect(change('authUserGrantRole', { user: 'u', role: 'a' })).toBe(6);
  expect(change('authUserGrantRole', { user: 'u', role: 'a' })).toBe(6);
  expect(auth.users.get('u')!.roles).toEqual(['a', 'b']);
  expect(change('authUserRevokeRole', { name: 'x', role: 'a' })).toBe('userNotFound');
  expect(change('authUserRevokeRole', { name: 'u', role: 'x' })).toBe('roleNotGranted');
  expect(change('authUserRevokeRole', { name: 'u', role: 'a' })).toBe(7);
  expect(change('authRoleDelete', { role: 'x' })).toBe('roleNotFound');
  expect(change('authRoleDelete', { role: 'b' })).toBe(8);
  expect(auth.users.get('u')!.roles).toEqual([]);
});

test('permissions', () => {
  expect(change('authRoleAdd', { name: '' })).toBe('roleEmpty');
  expect(change('authRoleAdd', { name: 'r'.repeat(1025) })).toBe('requestTooLarge');
  expect(change('authRoleAdd', { name: 'r' })).toBe(2);
  expect(change('authRoleAdd', { name: 'r' })).toBe('roleAlreadyExist');
  expect(change('authRoleGrantPermission', { name: 'x', perm: undefined })).toBe('permissionNotGiven');
  for (const wrong of [perm(''), perm('', '\0'), perm('b', 'a'), perm('b', 'b')]) {
    expect(change('authRoleGrantPermission', { name: 'x', perm: wrong })).toBe('invalidAuthManagement');
  }
  expect(change('authRoleGrantPermission', { name: 'x', perm: perm('a') })).toBe('roleNotFound');
  expect(change('authRoleGrantPermission', { name: 'r', perm: perm('b', '\0') })).toBe(3);
  expect(change('authRoleGrantPermission', { name: 'r', perm: perm('a') })).toBe(4);
  expect(change('authRoleGrantPermission', { name: 'r', perm: perm('a', 'b', READWRITE) })).toBe(5);
  // Granting the same range again replaces the permission type.
  expect(change('authRoleGrantPermission', { name: 'r', perm: perm('a', 'b', WRITE) })).toBe(6);
  expect(auth.roles.get('r')!.keyPermission).toEqual([perm('a'), perm('a', 'b', WRITE), perm('b', '\0')]);
  expect(change('authRoleRevokePermission', range('x', 'a'))).toBe('roleNotFound');
  expect(change('authRoleRevokePermission', range('r', 'a', 'c'))).toBe('permissionNotGranted');
  expect(change('authRoleRevokePermission', range('r', 'a', 'b'))).toBe(7);
  expect(auth.roles.get('r')!.keyPermission).toEqual([perm('a'), perm('b', '\0')]);
});

test('keeps a replaced permission in its position, as etcd does', () => {
  change('authRoleAdd', { name: 'r' });
  for (const one of [perm('a', 'c'), perm('a', 'b'), perm('a'), perm('a', 'c', WRITE)]) {
    change('authRoleGrantPermission', { name: 'r', perm: one });
  }
  expect(auth.roles.get('r')!.keyPermission).toEqual([perm('a', 'c', WRITE), perm('a', 'b'), perm('a')]);
});

test('permission changes take effect immediately', () => {
  const mayRead = (): boolean | undefined => auth.rightsOf('u')?.read.covers('a', '');
  expect(mayRead()).toBeUndefined();
  change('authUserAdd', user('u'));
  change('authRoleAdd', { name: 'r' });
  change('authRoleGrantPermission', { name: 'r', perm: perm('a') });
  expect(mayRead()).toBe(false);
  change('authUserGrantRole', { user: 'u', role: 'r' });
  expect(mayRead()).toBe(true);
  change('authRoleRevokePermission', range('r', 'a'));
  expect(mayRead()).toBe(false);
  change('authUserDelete', { name: 'u' });
  expect(mayRead()).toBeUndefined();
});

test('users and roles survive a reopen and are listed in byte order', () => {
  for (const name of ['b', 'a', '\u{1f600}', '\uffee', 'root']) change('authUserAdd', user(name));
  for (const name of ['z', 'Z', 'é']) change('authRoleAdd', { name });
  change('authRoleGrantPermission', { name: 'é', perm: perm('k', '\0', READWRITE) });
  change('authUserGrantRole', { user: 'root', role: 'root' });
  change('authUserGrantRole', { user: 'a', role: 'é' });
  change('authEnable', {});
  const again = open();
  expect([again.enabled, again.revision]).toEqual([true, auth.revision]);
  expect(again.userNames).toEqual(['a', 'b', 'root', '\uffee', '\u{1f600}']);
  expect(again.roleNames).toEqual(['Z', 'z', 'é']);
  expect([new Map(again.users), new Map(again.roles)].map((rows) => [...rows].sort())).toEqual(
    [new Map(auth.users), new Map(auth.roles)].map((rows) => [...rows].sort()),
  );
  expect(again.rightsOf('a')!.write.covers('z', '')).toBe(true);
});

test('reports an undecodable user row as corruption', () => {
  backend.put(buckets.authUsers, 'u', Buffer.from([0xff]));
  expect(() => open()).toThrow(CorruptionError);
});
