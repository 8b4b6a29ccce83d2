/** Password handling: plain text is never proposed, and an old password is never accepted. */
import { AuthStore } from '@quorate/auth';
import { MemoryBackendFactory } from '@quorate/backend';
import { SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import {
  AuthenticateRequest,
  type AuthenticateResponse,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  type InternalRaftRequest,
  KvError,
  ResponseHeader,
  UserAddOptions,
} from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import { beforeEach, expect, test } from 'vitest';
import { memberCredentials } from '../auth/access.ts';
import { openAccess } from '../testing/open-access.ts';
import { AuthServer } from './auth-server.ts';

let auth: AuthStore;
let proposed: InternalRaftRequest[];
let compared: string[];
let lastPassword: string;
let logged: unknown[];
/** Called during a password comparison. */
let concurrently: () => void;
let server: AuthServer;

beforeEach(async () => {
  const backend = await new MemoryBackendFactory().forProcess({}).open('db');
  auth = AuthStore.open({ backend, meter: silentMeter, keysOf: () => [] });
  proposed = [];
  compared = [];
  logged = [];
  concurrently = () => {};
  server = new AuthServer({
    access: openAccess,
    auth: () => auth,
    reads: { confirm: (done) => done(undefined) },
    propose: async (request) => {
      proposed.push(request);
      if (request.authUserAdd !== undefined) auth.apply('authUserAdd', request.authUserAdd);
      return { response: Buffer.from('applied'), revision: 1, physical: undefined };
    },
    passwords: {
      hash: async (password, cost) => `${cost} ${password.toUpperCase()}`,
      matches: async (password, hash) => {
        compared.push(hash);
        lastPassword = password;
        concurrently();
        return hash === `4 ${password.toUpperCase()}`;
      },
    },
    portGuard: { assertMayEnableAuth: () => {} },
    signer: undefined,
    random: new SeededRandom(1),
    logger: { ...silentLogger, warn: (_message, fields) => void logged.push(fields) },
    bcryptCost: 4,
    header: () => ResponseHeader.create({ revision: 1 }),
  });
});

/** Resolves with the response or the error message. */
function responseOf(call: (reply: Reply<never>) => void): Promise<unknown> {
  return new Promise((resolve) => {
    const fail = (error: unknown): void => resolve((error as Error).message);
    call({ ok: resolve, encoded: (bytes) => resolve(bytes.toString()), pieces: resolve, fail } as Reply<never>);
  });
}

const addUser = (fields: Partial<AuthUserAddRequest>): Promise<unknown> =>
  responseOf((reply) => server.addUser(AuthUserAddRequest.create({ name: 'u', ...fields }), memberCredentials, reply));
const changePassword = (fields: Partial<AuthUserChangePasswordRequest>): Promise<unknown> =>
  responseOf((reply) =>
    server.changePassword(AuthUserChangePasswordRequest.create({ name: 'u', ...fields }), memberCredentials, reply),
  );
const logIn = (password: string, name = 'u'): Promise<unknown> =>
  responseOf((reply) =>
    server.authenticate(AuthenticateRequest.create({ name, password }), reply as Reply<AuthenticateResponse>),
  );
const hashOf = (text: string): string => Buffer.from(text).toString('base64');

test.each([
  ['a password', { password: 'secret' }, '4 SECRET'],
  ['a hash', { hashedPassword: hashOf('$2a$10$') }, '$2a$10$'],
  ['both', { password: 'secret', hashedPassword: hashOf('$2a$10$') }, '4 SECRET'],
  ['the no-password option', { options: UserAddOptions.create({ noPassword: true }) }, ''],
  [
    'a password and the no-password option',
    { password: 'secret', options: UserAddOptions.create({ noPassword: true }) },
    '',
  ],
])('adding a user with %s proposes no plain-text password', async (_, fields, hash) => {
  expect(await addUser(fields)).toBe('applied');
  expect(proposed[0]!.authUserAdd!.password).toBe('');
  expect(auth.users.get('u')!.password.toString()).toBe(hash);
});

test('hashes a new password before proposing it, and accepts a hash', async () => {
  await addUser({ password: 'old' });
  await changePassword({ password: 'new' });
  await changePassword({ hashedPassword: hashOf('$2a$10$') });
  expect(proposed.slice(1).map(({ authUserChangePassword }) => authUserChangePassword)).toEqual([
    { name: 'u', password: '', hashedPassword: hashOf('4 NEW') },
    { name: 'u', password: '', hashedPassword: hashOf('$2a$10$') },
  ]);
});

test.each(['', '\0'])('rejects the new password %j', async (password) => {
  await addUser({ password: 'old' });
  const empty = expect.stringContaining('the password is empty');
  expect([await addUser({ name: 'other', password }), await changePassword({ password })]).toEqual([empty, empty]);
  expect(proposed).toHaveLength(1);
});

test.each(['', '\0'])('rejects a login with %j, even if the stored hash matches', async (password) => {
  auth.apply('authUserAdd', AuthUserAddRequest.create({ name: 'root', hashedPassword: hashOf(`4 ${password}`) }));
  auth.apply('authUserGrantRole', { user: 'root', role: 'root' });
  auth.apply('authEnable', {});
  expect(await logIn(password, 'root')).toBe(new KvError('authFailed').message);
});

test('does not hash or propose a user change that would be rejected', async () => {
  expect(await changePassword({ password: 'x' })).toBe(new KvError('userNotFound').message);
  expect(await addUser({ password: 'é'.repeat(37) })).toBe('bcrypt: password length exceeds 72 bytes');
  expect(await addUser({ name: '' })).toBe(new KvError('userEmpty').message);
  expect(await responseOf((reply) => server.change('authDisable', {}, memberCredentials, reply))).toEqual({
    header: ResponseHeader.create({ revision: 1 }),
  });
  expect(proposed).toEqual([]);
});

test('rechecks the password if users changed during the comparison', async () => {
  await addUser({ password: 'old' });
  auth.apply('authUserAdd', AuthUserAddRequest.create({ name: 'root' }));
  auth.apply('authUserGrantRole', { user: 'root', role: 'root' });
  expect(await logIn('old')).toBe(new KvError('authNotEnabled').message);
  auth.apply('authEnable', {});
  concurrently = () => {
    concurrently = () => {};
    auth.apply('authUserChangePassword', { name: 'u', password: '', hashedPassword: hashOf('4 NEW') });
  };
  expect(await logIn('old')).toBe(new KvError('authFailed').message);
  expect(compared).toEqual(['4 OLD', '4 NEW']);
  expect(await logIn('new')).toBe('applied');
  expect(proposed.at(-1)!.authenticate).toMatchObject({
    name: 'u',
    simpleToken: expect.stringMatching(/^[a-zA-Z]{16}$/),
  });
});

test('rejects a login with an overlong name or password and retains only a prefix of it', async () => {
  const longest = 'é'.repeat(512);
  await addUser({ password: 'secret' });
  for (const name of ['root', longest]) auth.apply('authUserAdd', AuthUserAddRequest.create({ name }));
  auth.apply('authUserGrantRole', { user: 'root', role: 'root' });
  auth.apply('authEnable', {});
  // The cut may fall inside a multi-byte character.
  for (const name of ['x'.repeat(1_500_000), `${longest}x`, `x${'\u{1f600}'.repeat(9_999)}`]) {
    expect(await logIn('secret', name)).toBe(new KvError('authFailed').message);
  }
  expect(compared).toEqual([]);
  await logIn('p'.repeat(1_500_000));
  expect(lastPassword).toBe('p'.repeat(73));
  expect(logged.slice(0, 3)).toEqual([
    { user: 'x'.repeat(1_025) },
    { user: `${longest}x` },
    { user: expect.stringMatching(/^x(?:\u{1f600}){512}$/u) },
  ]);
});
