import {
  type AnyMethod,
  AuthRoleGrantPermissionRequest,
  AuthRoleRevokePermissionRequest,
  AuthUserAddRequest,
  PermissionType,
  Status,
  services,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { fakeClient } from '../testing/fake-client.ts';

const { roleGrantPermission, roleRevokePermission, userAdd } = services.auth.methods;

function setup() {
  const { clock, network, client } = fakeClient(['a:1']);
  network.behavior.set('a:1', Buffer.alloc(0));
  const requests = ({ path }: AnyMethod): Buffer[] =>
    network.seen.filter((seen) => seen.path === path).map(({ request }) => request);
  return { clock, network, auth: client.auth, requests };
}

test('grants a permission on a key, a range, a prefix or all keys', async () => {
  const { clock, auth, requests } = setup();
  await clock.outcome(auth.roleGrantPermission('r', 'READ', 'a'));
  await clock.outcome(auth.roleGrantPermission('r', 'WRITE', 'a', { end: 'c' }));
  await clock.outcome(auth.roleGrantPermission('r', 'READWRITE', 'a/', { prefix: true }));
  await clock.outcome(auth.roleGrantPermission('r', 'READ', '', { prefix: true }));
  await clock.outcome(auth.roleRevokePermission('r', 'a/', { prefix: true }));
  const permissions = requests(roleGrantPermission).map((bytes) => {
    const { permType, key, rangeEnd } = AuthRoleGrantPermissionRequest.decode(bytes).perm!;
    return [permType, `${key}`, `${rangeEnd}`];
  });
  const { READ, WRITE, READWRITE } = PermissionType;
  expect(permissions).toEqual([
    [READ, 'a', ''],
    [WRITE, 'a', 'c'],
    [READWRITE, 'a/', 'a0'],
    [READ, '\0', '\0'],
  ]);
  const revoked = AuthRoleRevokePermissionRequest.decode(requests(roleRevokePermission)[0]!);
  expect([revoked.role, `${revoked.key}`, `${revoked.rangeEnd}`]).toEqual(['r', 'a/', 'a0']);
});

test('rejects an invalid access type or range without granting anything', async () => {
  const { clock, auth, network } = setup();
  const granted = auth.roleGrantPermission('r', 'read' as 'READ', 'a');
  expect(await clock.outcome(granted)).toMatchObject({ reason: { message: /^access must be one of READ, WRITE/ } });
  const misspelled = auth.roleGrantPermission('r', 'READ', 'a', { prefx: true } as object);
  expect(await clock.outcome(misspelled)).toMatchObject({ reason: { message: /it is called prefix$/ } });
  expect(network.seen).toEqual([]);
});

test('creates a user with or without a password', async () => {
  const { clock, auth, requests } = setup();
  await clock.outcome(auth.userAdd('ann', 'secret'));
  await clock.outcome(auth.userAdd('service'));
  const users = requests(userAdd).map((bytes) => AuthUserAddRequest.decode(bytes));
  expect(users).toMatchObject([
    { name: 'ann', password: 'secret', options: { noPassword: false } },
    { name: 'service', password: '', options: { noPassword: true } },
  ]);
});

test('keeps the connection to a member that denies a request', async () => {
  const { clock, auth, network } = setup();
  network.behavior.set('a:1', { status: Status.PERMISSION_DENIED, details: 'etcdserver: permission denied' });
  for (let i = 0; i < 3; i += 1) {
    expect(await clock.outcome(auth.status())).toMatchObject({ reason: { code: 'permissionDenied' } });
    clock.skip(10_000);
  }
  expect(network.dialed).toEqual(['a:1']);
});
