import { Auth } from '@quorate/client';
import { type Caller, keyRange } from '@quorate/client/internal';
import { type AnyMethod, KvError, type KvErrorCode, Permission, PermissionType, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { loginsOf } from './logins.ts';

const { authStatus, roleGet, userGet } = services.auth.methods;
const prefix = 'standby/g/';
const { READ, READWRITE, WRITE } = PermissionType;

/** Fakes the auth API of a cluster in which each user has one role of the same name. */
function authOf(roles: Readonly<Record<string, Permission>>, { enabled = true, rejection = '' } = {}): Auth {
  const unary = async ({ path }: AnyMethod, { name, role }: { name: string; role: string }): Promise<unknown> => {
    if (rejection !== '') throw new KvError(rejection as KvErrorCode);
    if (path === authStatus.path) return { enabled };
    if (path === roleGet.path) return { perm: [roles[role]] };
    if (path !== userGet.path || roles[name] === undefined) throw new KvError('userNotFound');
    return { roles: [name] };
  };
  return new Auth({ unary } as unknown as Caller);
}

test.each([
  ['all keys', READWRITE, '', { prefix: true }, true],
  ['the group', WRITE, prefix, { prefix: true }, true],
  ['all groups', READWRITE, 'standby/', { prefix: true }, true],
  ['all keys from one on', READWRITE, 'a', { fromKey: true }, true],
  ['reading', READ, prefix, { prefix: true }, false],
  ['another group', READWRITE, 'standby/h/', { prefix: true }, false],
  ['keys before it', READWRITE, 'a', { end: prefix }, false],
  ['one key', READWRITE, 'standby/', {}, false],
])('checks a user with permission for %s', async (_, permType, key, range, mayWrite) => {
  const auth = authOf({ ann: Permission.create({ permType, ...keyRange(key, range) }) });
  const { rejections } = await loginsOf(auth, new Set(['ann']), prefix, {});
  expect([...rejections]).toEqual(mayWrite ? [] : [['ann', 'its user ann may not write standby/g/']]);
});

test('reports a deleted user, unless authentication is off or the caller may not list users', async () => {
  const users = new Set(['ann']);
  expect(await loginsOf(authOf({}), users, prefix, {})).toEqual({
    isAuthEnabled: true,
    rejections: new Map([['ann', 'its user ann does not exist']]),
  });
  const nothing = new Map();
  expect(await loginsOf(authOf({}, { enabled: false }), users, prefix, {})).toEqual({
    isAuthEnabled: false,
    rejections: nothing,
  });
  expect(await loginsOf(authOf({}, { rejection: 'permissionDenied' }), users, prefix, {})).toEqual({
    isAuthEnabled: true,
    rejections: nothing,
  });
});
