import { AuthenticateRequest, AuthUserAddRequest, KeyValue, KvError, ResponseHeader, services } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

const { authenticate, authEnable, roleAdd, userAdd, userGrantRole } = services.auth.methods;
const { range } = services.kv.methods;

/** A member with authentication disabled and no keys. */
function member(): FakeCluster {
  return new FakeCluster().respond(authenticate, { token: 'good' }).respond(range, {}).respond(userAdd, {});
}

describe('rejects invalid arguments with the etcdctl message, before sending a request', () => {
  test.each([
    ['user add', 'user add command requires user name as its argument'],
    ['user add a b', 'user add command requires user name as its argument'],
    ['user add :pw', 'empty user name is not allowed'],
    ['user get', 'user get command requires user name as its argument'],
    ['user delete', 'user delete command requires user name as its argument'],
    ['user passwd', 'user passwd command requires user name as its argument'],
    ['user list x', 'user list command requires no arguments'],
    ['user grant-role a', 'user grant command requires user name and role name as its argument'],
    ['user revoke-role a', 'user revoke-role requires user name and role name as its argument'],
    ['role add', 'role add command requires role name as its argument'],
    ['role get', 'role get command requires role name as its argument'],
    ['role delete a b', 'role delete command requires role name as its argument'],
    ['role list x', 'role list command requires no arguments'],
    [
      'role grant-permission r read',
      'role grant command requires role name, permission type, and key [endkey] as its argument',
    ],
    ['role grant-permission r nope k', 'invalid permission type: nope'],
    ['role grant-permission r read k e --prefix', 'unexpected endkey argument with --prefix flag'],
    ['role grant-permission r read k e --from-key', 'unexpected endkey argument with --from-key flag'],
    ['role revoke-permission r k --from-key --prefix', '--from-key and --prefix flags are mutually exclusive'],
    ['role revoke-permission r', 'role revoke-permission command requires role name and key [endkey] as its argument'],
    ['auth enable x', 'auth enable command does not accept any arguments'],
  ])('%s', async (line, message) => {
    const outcome = await member().run(line);
    expect(outcome).toMatchObject({ code: 128, stdout: '', stderr: `Error: ${message}\n`, requests: [] });
  });
});

describe('a new password', () => {
  test.each([
    ['pw\npw\n', { code: 0, stdout: 'Password of a: \nType password of a again for confirmation: \nUser a created\n' }],
    ['pw\nother\n', { code: 128, stderr: 'Error: given passwords are different\n' }],
    ['\n', { code: 128, stderr: 'Error: empty password\n' }],
    ['', { code: 128, stderr: 'Error: empty password\n' }],
  ])('prompts for a new password twice: %j', async (stdin, expected) => {
    expect(await member().run('user add a', { stdin })).toMatchObject(expected);
  });

  test.each([
    ['spaces', Buffer.from(' two  words \n'), ' two  words '],
    ['CRLF', Buffer.from('déjà vu\r\n'), 'déjà vu'],
    ['a byte order mark and no newline', Buffer.from('\ufeffdéjà vu'), 'déjà vu'],
    ['UTF-16', Buffer.from('\ufeffdéjà \u010a\r\n', 'utf16le'), 'déjà \u010a'],
  ])('is the whole of a piped line with %s, as at login', async (_, piped, password) => {
    const stdin = piped.toString('latin1');
    const added = await member().run('user add a --interactive=false', { stdin });
    const login = await member().run('--user a get k', { stdin });
    expect([added.code, added.stderr]).toEqual([0, '']);
    expect(AuthUserAddRequest.decode(added.requests[0]!.request).password).toBe(password);
    expect(AuthenticateRequest.decode(login.requests[0]!.request).password).toBe(password);
  });

  test.each([
    ['user add a:', '', 'empty password'],
    ['user add a --interactive=false', '', 'empty password'],
    ['user passwd a --interactive=false', ' \r\n', 'empty password'],
    ['user passwd a --interactive=false', '\xef\xbb\xbf\r\n', 'empty password'],
    ['user passwd a --interactive=false', '\xef\xe0\xf0\n', 'the password is not valid UTF-8'],
    ['user passwd a --interactive=false', 'p\0w\0\n\0', 'the password is not valid UTF-8'],
    ['user add a:\xe9', '', 'the password is not valid UTF-8'],
    ['user add a --new-user-password \xe9', '', 'the password is not valid UTF-8'],
    ['user add a --new-user-password pw --no-password', '', 'mutually exclusive'],
  ])('%j with the input %j sends nothing', async (line, stdin, message) => {
    const outcome = await member().run(line, { stdin });
    expect(outcome).toMatchObject({ code: 128, stderr: expect.stringContaining(message), requests: [] });
  });

  test('preserves a new password exactly as typed', async () => {
    const typed = Buffer.from('zwei W\u00f6rter').toString('latin1');
    const { requests } = await member().run('user add a', { stdin: `${typed}\n${typed}\n` });
    expect(AuthUserAddRequest.decode(requests[0]!.request).password).toBe('zwei W\u00f6rter');
  });
});

describe('--user', () => {
  test.each([
    ['--user ann:a:b get k', {}, ''],
    ['--user ann --password a:b get k', {}, ''],
    ['get k', { KVCTL_USER: 'ann:a:b' }, ''],
    ['get k', { ETCDCTL_USER: 'ann', ETCDCTL_PASSWORD: 'a:b' }, ''],
    ['--user ann get k', {}, 'a:b\n'],
  ])('%s %j: authenticates before any other request', async (line, env, stdin) => {
    const { code, requests } = await member().run(line, { env, stdin });
    expect(code).toBe(0);
    expect(requests.map(({ path }) => path)).toEqual([authenticate.path, range.path]);
    expect(AuthenticateRequest.decode(requests[0]!.request)).toEqual({ name: 'ann', password: 'a:b' });
  });

  test.each([
    ['--auth-jwt-token made.else.where get k', {}],
    ['--auth-jwt-token made.else.where --user ann get k', {}],
    ['get k', { ETCDCTL_AUTH_JWT_TOKEN: 'made.else.where', KVCTL_USER: 'ann:a' }],
  ])('%s %j: sends the token, and does not log in', async (line, env) => {
    const { code, requests } = await member().run(line, { env });
    expect([code, requests]).toMatchObject([0, [{ path: range.path, token: 'made.else.where' }]]);
  });

  test.each([
    ['--password secret get k', {}, '', 'a password needs a user name: set --user, or remove the password'],
    ['get k', { KVCTL_PASSWORD: 'secret' }, '', 'a password needs a user name: set --user, or remove the password'],
    ['--user :secret get k', {}, '', 'a password needs a user name: set --user, or remove the password'],
    ['--user ann: get k', {}, '', 'the password of --user is empty: set it, or remove --user'],
    ['--user ann get k', {}, '\n', 'the password of --user is empty: set it, or remove --user'],
  ])('%s %j: rejects half of a login, and sends nothing', async (line, env, stdin, message) => {
    const { code, stderr, requests } = await member().run(line, { env, stdin });
    expect([code, stderr, requests]).toEqual([128, expect.stringContaining(`Error: ${message}\n`), []]);
    expect(stderr).toContain('ETCDCTL_PASSWORD');
  });

  test('exits with the connection error code if the password is wrong', async () => {
    const { status, message } = new KvError('authFailed');
    const outcome = await member().reject(authenticate, status, message).run('--user ann:x get k');
    expect(outcome).toMatchObject({ code: 2, stderr: `Error: ${message}\n` });
  });

  test('does not print the value of a misspelled environment variable', async () => {
    const { stderr } = await member().run('get k', { env: { KVCTL_PASS: 'secret' } });
    expect(stderr).toBe('Warning: unrecognized environment variable KVCTL_PASS\n');
  });

  test('hides the password in --debug output', async () => {
    const { stderr } = await member().run('--debug --user ann:secret get k');
    expect(stderr).toContain('KVCTL_USER=ann:<hidden>\n');
    expect((await member().run('--debug --user ann --password secret get k')).stderr).not.toContain('secret');
  });
});

test('make-mirror authenticates to each cluster with its own user', async () => {
  const { txn } = services.kv.methods;
  const { status, message } = new KvError('permissionDenied');
  const kvs = [KeyValue.create({ key: Buffer.from('k'), modRevision: 2 })];
  const cluster = member().respond(range, { header: ResponseHeader.create({ revision: 2 }), kvs, count: 1 });
  const line = '--endpoints from:1 --user ann:a make-mirror --dest-user bob to:1';
  const { stdout, requests } = await cluster.reject(txn, status, message).run(line, { stdin: 'b\n' });
  const logins = requests.filter(({ path }) => path === authenticate.path);
  expect(stdout).toBe('Destination Password: \n');
  expect(logins.map(({ endpoint, request }) => [endpoint, AuthenticateRequest.decode(request)])).toEqual([
    ['from:1', { name: 'ann', password: 'a' }],
    ['to:1', { name: 'bob', password: 'b' }],
  ]);
});

test('auth enable grants the root role to the root user if it is missing', async () => {
  const { status, message } = new KvError('rootRoleNotExist');
  const cluster = member().respond(userGrantRole, {}).reject(authEnable, status, message);
  cluster.reject(roleAdd, status, new KvError('roleAlreadyExist').message);
  const { code, stdout } = await cluster.run('auth enable', {
    onRequest: ({ path }) => {
      if (path === userGrantRole.path) cluster.respond(authEnable, {});
    },
  });
  expect([code, stdout]).toEqual([0, 'Authentication Enabled\n']);
});
