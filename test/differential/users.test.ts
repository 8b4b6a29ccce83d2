/**
 * Runs random sequences of calls by different users against kvd and a real etcd. Every call must
 * have the same result while users, roles, permissions and passwords change. A failure prints the
 * shrunk sequence and both responses.
 */
import { silentLogger } from '@quorate/base';
import { needs, scaled, testSeed } from '@quorate/base/testing';
import { systemClock } from '@quorate/client/internal';
import {
  AuthenticateResponse,
  AuthRoleListResponse,
  AuthUserListResponse,
  Compare,
  DeleteRangeRequest,
  Permission,
  PutRequest,
  RangeRequest,
  RequestOp,
  Status,
  services,
  TxnRequest,
  UserAddOptions,
} from '@quorate/proto';
import { type CallListener, connectH2, type RpcCallOptions, type RpcConnection } from '@quorate/rpc/client';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { EtcdProcess, installedEtcds } from '../support/servers/etcd-process.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';
import type { Result } from './wire.ts';

const runs = scaled(1_200);
const seed = testSeed();
/** Time limit for half of the sequences: ten times their duration on an idle host. */
const limitMs = Math.max(1_200_000, runs * 600);
/**
 * Older etcd versions respond differently to several of these calls (see version-exceptions.ts).
 */
const installation = installedEtcds().find(({ minor }) => minor === '3.7');
/** Suppresses the logging of failed logins, of which there are thousands. */
const flags = ['--bcrypt-cost', '4', '--log-level', 'error'];

const { auth, kv, lease } = services;
const methods = { ...auth.methods, ...kv.methods, ...lease.methods };
type MethodName = keyof typeof methods;
const changesOfUsers: readonly MethodName[] = [
  ...(['authEnable', 'authDisable', 'userAdd', 'userDelete', 'userChangePassword', 'userGrantRole'] as const),
  ...(['userRevokeRole', 'roleAdd', 'roleDelete', 'roleGrantPermission', 'roleRevokePermission'] as const),
];

interface Step {
  /** The user whose latest token is sent. `nobody` sends no token. */
  readonly as: string;
  readonly method: MethodName;
  readonly request: Readonly<Record<string, unknown>>;
}

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
const anyUser = fc.constantFrom('root', 'a', 'b', 'c', '');
const anyRole = fc.constantFrom('root', 'r', 's', 't', '');
/** Each key has a single range end: etcd stores duplicate grants for a key with several ends. */
const anyGrant = fc.constantFrom(['k', ''], ['l', 'm'], ['m', '\0'], ['n', 'a'], ['', '']);
const anyRange = fc.constantFrom(['k', ''], ['l', ''], ['l1', ''], ['l', 'm'], ['l', 'm1'], ['k', '\0'], ['m', '\0']);
const anyKey = fc.constantFrom('k', 'l', 'l1', 'm', 'z').map(bytes);
const rangeOf = (arbitrary: fc.Arbitrary<readonly [string, string]>) =>
  arbitrary.map(([key, rangeEnd]) => ({ key: bytes(key), rangeEnd: bytes(rangeEnd) }));
/** Root's password never changes, so that the test can clean up after a sequence. */
const passwordOf = (name: string, isOther: boolean): string => (isOther && name !== 'root' ? 'other' : name);
const rarely = fc.constantFrom(false, false, false, false, false, true);
const anyLogin = fc.record({ name: anyUser, isOther: fc.boolean() }).map(({ name, isOther }) => ({
  name,
  password: passwordOf(name, isOther),
}));
const anyPut = fc
  .record({
    key: anyKey,
    prevKv: fc.boolean(),
    lease: fc.constantFrom(0n, 0n, 7n),
    value: fc.constantFrom('v', 'v', '').map(bytes),
    ignoreValue: rarely,
    ignoreLease: rarely,
  })
  .map((put) => PutRequest.create(put));
const anyDelete = fc.tuple(rangeOf(anyRange), fc.boolean()).map(([range, prevKv]) => ({ ...range, prevKv }));
/** Combines a future revision with a permission that may be missing. */
const anyRead = fc
  .tuple(rangeOf(anyRange), fc.boolean(), rarely)
  .map(([range, serializable, isFuture]) => ({ ...range, serializable, revision: isFuture ? 2 ** 40 : 0 }));
const anyLeaf = fc.oneof(
  anyPut.map((requestPut) => RequestOp.create({ requestPut })),
  anyRead.map((range) => RequestOp.create({ requestRange: RangeRequest.create(range) })),
  // No open-ended deletes: etcd does not detect that they overlap a put.
  anyDelete
    .filter(({ rangeEnd }) => !rangeEnd.equals(bytes('\0')))
    .map((range) => RequestOp.create({ requestDeleteRange: DeleteRangeRequest.create(range) })),
);
const txnOf = (op: fc.Arbitrary<RequestOp>) =>
  fc.record({
    compare: fc.array(
      rangeOf(anyRange).map((range) => Compare.create(range)),
      { maxLength: 1 },
    ),
    success: fc.array(op, { maxLength: 2 }),
    failure: fc.array(op, { maxLength: 2 }),
  });
const anyTxn = txnOf(
  fc.oneof(
    { arbitrary: anyLeaf, weight: 4 },
    { arbitrary: txnOf(anyLeaf).map((txn) => RequestOp.create({ requestTxn: TxnRequest.create(txn) })), weight: 1 },
  ),
);

const requests: readonly (readonly [weight: number, MethodName, fc.Arbitrary<object>])[] = [
  [1, 'authEnable', fc.constant({})],
  [1, 'authDisable', fc.constant({})],
  [1, 'authStatus', fc.constant({})],
  [6, 'authenticate', anyLogin],
  [
    2,
    'userAdd',
    fc.tuple(anyLogin, fc.boolean()).map(([login, noPassword]) => ({
      ...login,
      options: UserAddOptions.create({ noPassword: noPassword && login.name !== 'root' }),
    })),
  ],
  [2, 'userGet', fc.record({ name: anyUser })],
  [1, 'userList', fc.constant({})],
  [1, 'userDelete', fc.record({ name: anyUser })],
  [2, 'userChangePassword', anyLogin],
  [3, 'userGrantRole', fc.record({ user: anyUser, role: anyRole })],
  [2, 'userRevokeRole', fc.record({ name: anyUser, role: anyRole })],
  [2, 'roleAdd', fc.record({ name: anyRole })],
  // etcd before 3.6 does not report the permissions of the root role.
  [2, 'roleGet', fc.record({ role: anyRole.filter((role) => role !== 'root') })],
  [1, 'roleList', fc.constant({})],
  [1, 'roleDelete', fc.record({ role: anyRole })],
  [
    3,
    'roleGrantPermission',
    fc.tuple(anyRole, rangeOf(anyGrant), fc.nat(2)).map(([name, range, permType]) => ({
      name,
      perm: Permission.create({ ...range, permType }),
    })),
  ],
  [2, 'roleRevokePermission', fc.tuple(anyRole, rangeOf(anyGrant)).map(([role, range]) => ({ role, ...range }))],
  [8, 'put', anyPut],
  [8, 'range', anyRead],
  [3, 'deleteRange', anyDelete],
  [6, 'txn', anyTxn],
  [1, 'compact', fc.constant({ revision: 0 })],
  [1, 'leaseGrant', fc.constant({ id: 7n, ttl: 600 })],
  [1, 'leaseRevoke', fc.constant({ id: 7n })],
  [1, 'leaseTimeToLive', fc.constant({ id: 7n, keys: true })],
  [1, 'leaseLeases', fc.constant({})],
];
const anyCaller = fc.constantFrom('root', 'root', 'a', 'a', 'b', 'b', 'c', 'wrong', 'nobody');
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  ...requests.map(([weight, method, request]) => ({
    weight,
    arbitrary: fc.record({
      as: anyCaller,
      method: fc.constant(method),
      request: request as fc.Arbitrary<Step['request']>,
    }),
  })),
);

const step = (method: MethodName, request: Step['request'] = {}, as = 'nobody'): Step => ({ as, method, request });
const login = (name: string): Step => step('authenticate', { name, password: name });
/** Creates root, user a with read-write access to [l, m), and user b with read access to k. */
const founding: readonly Step[] = [
  ...['root', 'a', 'b'].map((name) => step('userAdd', { name, password: name })),
  ...['r', 's'].map((name) => step('roleAdd', { name })),
  step('roleGrantPermission', {
    name: 'r',
    perm: Permission.create({ key: bytes('l'), rangeEnd: bytes('m'), permType: 2 }),
  }),
  step('roleGrantPermission', { name: 's', perm: Permission.create({ key: bytes('k') }) }),
  ...[
    ['root', 'root'],
    ['a', 'r'],
    ['b', 's'],
  ].map(([user, role]) => step('userGrantRole', { user, role })),
  step('authEnable'),
  ...['root', 'a', 'b'].map(login),
];

/** One of the two servers. */
class Side {
  readonly #connection: RpcConnection;
  #tokens = new Map<string, RpcCallOptions>();
  /** Tokens from {@link founding}, kept while its users are unchanged. */
  #initialUsers: Map<string, RpcCallOptions> | undefined;
  /** Methods that succeeded since the sequence began and so may have changed state. */
  readonly #succeeded = new Set<MethodName>();

  constructor(endpoint: string) {
    const [host, port] = endpoint.split(':') as [string, string];
    this.#connection = connectH2({
      host,
      port: Number(port),
      clock: systemClock,
      logger: silentLogger,
      receiveBytesMax: 2 ** 20,
      keepalive: { intervalMs: callLimitMs, timeoutMs: callLimitMs },
      connectTimeoutMs: callLimitMs,
    });
  }

  /** Returns the response as text: all message fields, or the status and message of an error. */
  async play(one: Step): Promise<string> {
    const { code, message, body } = await this.#request(one);
    return body === undefined ? `${code} ${message}` : textOf(methods[one.method].response.decode(body));
  }

  /** Records that the users and roles are those created by {@link founding}. */
  founded(): void {
    this.#initialUsers = new Map(this.#tokens);
    this.#succeeded.clear();
  }

  /**
   * Removes the keys, leases, users and roles that a sequence left. Keeps the users and roles of
   * {@link founding} if they are needed and unchanged, and returns whether it kept them.
   */
  async clear(mayKeepInitialUsers: boolean): Promise<boolean> {
    const done = this.#succeeded;
    if (
      changesOfUsers.some((method) => done.has(method)) ||
      (this.#initialUsers !== undefined && !mayKeepInitialUsers)
    ) {
      await this.#clearUsers();
      this.#initialUsers = undefined;
    }
    const root = this.#initialUsers === undefined ? 'nobody' : 'root';
    this.#tokens = new Map(this.#initialUsers);
    // Runs sequentially, because revoking a lease also deletes its keys in a separate revision.
    await this.#must(step('deleteRange', { key: bytes('\0'), rangeEnd: bytes('\0') }, root));
    if (done.has('leaseGrant')) await this.#request(step('leaseRevoke', { id: 7n }, root));
    done.clear();
    return this.#initialUsers !== undefined;
  }

  close(): void {
    this.#connection.close();
  }

  async #clearUsers(): Promise<void> {
    const isOff = (await this.#request(step('authDisable', {}, 'root'))).code === Status.OK;
    if (!isOff) {
      await this.#request(login('root'));
      await this.#must(step('authDisable', {}, 'root'));
    }
    const [users, roles] = await Promise.all([this.#must(step('userList')), this.#must(step('roleList'))]);
    await Promise.all([
      ...AuthUserListResponse.decode(users).users.map((name) => this.#must(step('userDelete', { name }))),
      ...AuthRoleListResponse.decode(roles).roles.map((role) => this.#must(step('roleDelete', { role }))),
    ]);
  }

  async #request({ as, method, request }: Step): Promise<Result> {
    const { path, request: codec } = methods[method];
    const terms = as === 'nobody' ? nobody : (this.#tokens.get(as) ?? wrong);
    const response = await send(this.#connection, path, codec.encode(codec.create(request) as never), terms);
    if (response.body !== undefined) this.#succeeded.add(method);
    if (method === 'authenticate' && response.body !== undefined) {
      const { token } = AuthenticateResponse.decode(response.body);
      this.#tokens.set(String(request['name']), withToken(token));
    }
    return response;
  }

  async #must(one: Step): Promise<Buffer> {
    const { body, message } = await this.#request(one);
    if (body === undefined) throw new Error(`${one.method}: ${message}`);
    return body;
  }
}

const callLimitMs = 20_000;
const withToken = (token: string): RpcCallOptions => ({ timeoutMs: callLimitMs, metadata: { token } });
const nobody: RpcCallOptions = { timeoutMs: callLimitMs };
const wrong = withToken('wrong.1');

/** Never rejects: a broken connection is reported as a status. */
function send(connection: RpcConnection, path: string, request: Buffer, terms: RpcCallOptions): Promise<Result> {
  return new Promise((resolve) => {
    let body: Buffer | undefined;
    const listener: CallListener = {
      onMessage: (message) => {
        body = message;
      },
      onEnd: ({ code, message }) => resolve({ code, message, body: code === Status.OK ? body : undefined }),
    };
    connection.openWithRequest(path, request, listener, terms);
  });
}

function textOf(response: unknown): string {
  return JSON.stringify(response, (name, value: unknown) => {
    if (name === 'header') return (value as { revision: number } | undefined)?.revision;
    if (name === 'token') return value === '' ? '' : 'given';
    // etcd lists a lease's keys in no particular order, and the TTL depends on timing.
    if (name === 'keys') return (value as readonly Buffer[]).map((key) => key.toString('latin1')).sort();
    if (name === 'ttl') return Number(value) > 0;
    return typeof value === 'bigint' ? String(value) : value;
  });
}

let kvd: KvdCluster;
let etcd: EtcdProcess;
let sides: readonly Side[] = [];

beforeAll(async () => {
  if (installation === undefined) return;
  [kvd, etcd] = await Promise.all([
    KvdCluster.start(1, flags),
    EtcdProcess.start({ installation, flags: [...flags, '--unsafe-no-fsync'] }),
  ]);
  sides = [new Side(kvd.endpoints[0]!), new Side(etcd.endpoint)];
});
afterAll(async () => {
  for (const side of sides) side.close();
  etcd?.stop();
  await kvd?.close();
});

const sequence = fc.array(anyStep, { minLength: 10, maxLength: 20 });

/**
 * Runs half of the sequences and returns the errors they triggered. Throws if it runs out of time.
 */
async function playAll(isOn: boolean): Promise<Set<string>> {
  const errors = new Set<string>();
  await fc.assert(
    fc.asyncProperty(sequence, async (steps) => {
      const [isFounded] = await Promise.all(sides.map((side) => side.clear(isOn)));
      if (isOn && isFounded !== true) {
        for (const one of founding) await expectAgreement(one);
        for (const side of sides) side.founded();
      }
      for (const one of steps) {
        const response = await expectAgreement(one);
        if (/^\d/.test(response)) errors.add(response);
      }
    }),
    { numRuns: Math.ceil(runs / 2), seed, interruptAfterTimeLimit: limitMs, markInterruptAsFailure: true },
  );
  return errors;
}

async function expectAgreement(one: Step): Promise<string> {
  const [ours, theirs] = (await Promise.all(sides.map((side) => side.play(one)))) as [string, string];
  if (ours !== theirs) expect({ ...one, reply: ours }).toEqual({ ...one, reply: theirs });
  return ours;
}

describe(
  'kvd and etcd return the same responses to every user, whatever their permissions',
  needs('etcd 3.7', installation !== undefined),
  () => {
    test.each([
      ['authentication is disabled', false, 5],
      ['authentication is enabled', true, 15],
    ])('while %s', { timeout: limitMs + 60_000 }, async (_, isOn, errorsMin) => {
      expect((await playAll(isOn)).size).toBeGreaterThan(errorsMin);
    });
  },
);
