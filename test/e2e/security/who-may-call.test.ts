/**
 * Checks the permissions of every method of the API for every kind of caller: through gRPC, through
 * the JSON gateway, in an embedded member, and on a real etcd.
 */

import {
  type AnyMethod,
  Compare,
  type KvErrorCode,
  kvErrors,
  Permission,
  PutRequest,
  RequestOp,
  Status,
  services,
  WatchCreateRequest,
} from '@quorate/proto';
import { open } from 'quorate';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  type AnyCall,
  callsOverGateway,
  callsOverGrpc,
  errorText,
  grpcClient,
} from '../../support/clients/any-call.ts';
import { addUsers, type TestUser } from '../../support/security/users.ts';
import { EtcdProcess, needsEtcd, newestEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const flags = ['--bcrypt-cost', '4'];
const bytes = (text: string): Buffer => Buffer.from(text);

/** The users other than root. Each has a role of the same name with a permission on one prefix. */
const users: readonly TestUser[] = [
  { name: 'reader', access: 'READ', prefix: '/a/' },
  { name: 'writer', access: 'WRITE', prefix: '/a/' },
  { name: 'both', access: 'READWRITE', prefix: '/a/' },
  { name: 'other', access: 'READWRITE', prefix: '/b/' },
];
const callers = ['nobody', 'wrong token', ...users.map(({ name }) => name), 'root'];

/**
 * Each letter in a row is the expected response for one of the {@link callers}. Authorized callers
 * get the row's `allowed`.
 */
const letters: Readonly<Record<string, KvErrorCode>> = {
  e: 'userEmpty',
  t: 'invalidAuthToken',
  d: 'permissionDenied',
};
const anybody = '.......';
const anyUser = 'et.....';
const readers = 'et.d.d.';
const writers = 'etd..d.';
const readersAndWriters = 'etdd.d.';
const root = 'etdddd.';

interface Row {
  readonly method: string;
  readonly verdicts: string;
  readonly request: object;
  /** The response for authorized callers. */
  readonly allowed: KvErrorCode | 'ok';
  /** The first etcd version with this method, or `none` if only quorate has it. */
  readonly since?: string;
}

const row = (
  method: string,
  verdicts: string,
  request: object = {},
  allowed: Row['allowed'] = 'ok',
  since?: string,
): Row => ({ method, verdicts, request, allowed, ...(since === undefined ? {} : { since }) });

const at = { key: bytes('/a/1') };
const put = RequestOp.create({ requestPut: PutRequest.create({ ...at, value: bytes('v') }) });
const line = { name: bytes('/a/line'), lease: 7n };
const leader = { ...line, key: bytes('/a/line/7'), rev: 1 };

/** Order matters: the lock is released before an election uses its name. */
const rows: readonly Row[] = [
  row('KV/Range', readers, at),
  row('KV/Range', readers, { ...at, serializable: true }),
  row('KV/RangeStream', readers, at, 'ok', '3.7'),
  row('KV/Put', writers, at),
  row('KV/DeleteRange', writers, { key: bytes('/a/2') }),
  row('KV/Txn', writers, { success: [put] }),
  row('KV/Txn', readers, { compare: [Compare.create(at)] }),
  row('KV/Compact', root, { revision: 1_000_000 }, 'futureRev'),
  row('Watch/Watch', readers, { createRequest: WatchCreateRequest.create(at) }),
  row('Lease/LeaseGrant', anyUser, { ttl: 60 }),
  row('Lease/LeaseTimeToLive', readers, { id: 7n, keys: true }),
  row('Lease/LeaseTimeToLive', anyUser, { id: 7n }),
  row('Lease/LeaseLeases', readers),
  row('Lease/LeaseKeepAlive', writers, { id: 7n }),
  row('Cluster/MemberList', anyUser),
  row('Cluster/FleetStatus', anyUser, {}, 'ok', 'none'),
  row('Cluster/MemberAdd', root, {}, 'memberBadUrls'),
  row('Cluster/MemberRemove', root, { id: 5n }, 'memberNotFound'),
  row('Cluster/MemberUpdate', root, { id: 5n, peerURLs: ['http://127.0.0.1:1'] }, 'memberNotFound'),
  row('Cluster/MemberPromote', root, { id: 5n }, 'memberNotFound'),
  row('Maintenance/Status', anyUser),
  row('Maintenance/Alarm', anyUser),
  row('Maintenance/Alarm', root, { action: 2, memberID: 5n, alarm: 1 }),
  row('Maintenance/Defragment', root),
  row('Maintenance/EraseHistory', root, {}, 'ok', 'none'),
  row('Maintenance/Hash', root),
  row('Maintenance/HashKV', root),
  row('Maintenance/Snapshot', root),
  row('Maintenance/MoveLeader', root, { targetID: 5n }, 'badLeaderTransferee'),
  row('Maintenance/Downgrade', root, { version: 'x' }, 'wrongDowngradeVersionFormat'),
  row('Auth/AuthStatus', '.t.....'),
  row('Auth/Authenticate', anybody, { name: 'reader', password: 'reader' }),
  row('Auth/Authenticate', anybody, { name: 'reader', password: 'wrong' }, 'authFailed'),
  row('Auth/UserAdd', root, { name: 'reader', password: 'x' }, 'userAlreadyExist'),
  row('Auth/UserGet', 'et.ddd.', { name: 'reader' }),
  row('Auth/UserList', root),
  row('Auth/UserDelete', root, { name: 'x' }, 'userNotFound'),
  row('Auth/UserChangePassword', root, { name: 'x', password: 'x' }, 'userNotFound'),
  row('Auth/UserGrantRole', root, { user: 'x', role: 'reader' }, 'userNotFound'),
  row('Auth/UserRevokeRole', root, { name: 'x', role: 'reader' }, 'userNotFound'),
  row('Auth/RoleAdd', root, { name: 'reader' }, 'roleAlreadyExist'),
  row('Auth/RoleGet', 'et.ddd.', { role: 'reader' }),
  row('Auth/RoleList', root),
  row('Auth/RoleDelete', root, { role: 'x' }, 'roleNotFound'),
  row('Auth/RoleGrantPermission', root, { name: 'x', perm: Permission.create(at) }, 'roleNotFound'),
  row('Auth/RoleRevokePermission', root, { role: 'x', ...at }, 'roleNotFound'),
  row('Lock/Lock', readersAndWriters, line),
  row('Lock/Unlock', writers, { key: bytes('/a/line/7') }),
  row('Election/Campaign', readersAndWriters, line),
  row('Election/Proclaim', readersAndWriters, { leader }, 'electionNotLeader'),
  row('Election/Leader', readers, { name: line.name }),
  row('Election/Observe', readers, { name: line.name }),
  row('Election/Resign', readersAndWriters, { leader }),
  row('Lease/LeaseRevoke', writers, { id: 7n }),
  row('Auth/AuthEnable', root),
  row('Auth/AuthDisable', root),
];

/** The methods that require a user, by their names in the table. */
const guarded = Object.entries(services).filter(([name]) => !['health', 'reflection', 'peer'].includes(name));
const methods: ReadonlyMap<string, { readonly service: string; readonly name: string; readonly info: AnyMethod }> =
  new Map(
    guarded.flatMap(([service, { methods }]) =>
      Object.entries<AnyMethod>(methods).map(([name, info]) => [info.path.split('.').at(-1)!, { service, name, info }]),
    ),
  );

function textOf(code: Row['allowed']): string {
  return code === 'ok' ? code : errorText(kvErrors[code].status, kvErrors[code].message);
}

/** Runs each row for every caller. Authentication is disabled before and after. */
async function collectResponses(endpoint: string, call: AnyCall, asked: readonly Row[]): Promise<Outcome> {
  const send = (method: string, request: object, token?: string): Promise<string> =>
    call(methods.get(method)!.info, request, token);
  const lease = async (token?: string): Promise<void> => {
    await send('Lease/LeaseGrant', { id: 7n, ttl: 600 }, token);
    await send('KV/Put', { key: bytes('/a/leased'), lease: 7n }, token);
  };
  await lease();
  await send('Auth/AuthEnable', {});
  const tokens = [undefined, 'wrong.1', ...(await tokensOf(endpoint, callers.slice(2)))];
  const reported: Record<string, string[]> = {};
  for (const [i, { method, request }] of asked.entries()) {
    const heard: string[] = [];
    for (const token of tokens) {
      // The previous call may have revoked it.
      if (method === 'Lease/LeaseRevoke') await lease(tokens.at(-1));
      heard.push(await send(method, request, token));
    }
    reported[`${i} ${method}`] = heard;
  }
  return reported;
}

/** Returns each caller's response for each row. */
type Outcome = Readonly<Record<string, readonly string[]>>;

function expectedOf(asked: readonly Row[]): Outcome {
  return Object.fromEntries(asked.map((one, i) => [`${i} ${one.method}`, verdictsOf(one)]));
}

function verdictsOf({ method, verdicts, allowed }: Row): string[] {
  return [...verdicts].map((letter) => {
    const rejection = letters[letter];
    if (rejection === undefined) return textOf(allowed);
    // As in etcd, these services forward the text of a permission error but not its status.
    const isRecipe = /^(?:Lock|Election)/.test(method);
    return isRecipe ? errorText(Status.UNKNOWN, kvErrors[rejection].message) : textOf(rejection);
  });
}

async function tokensOf(endpoint: string, names: readonly string[]): Promise<string[]> {
  const client = new Client({ endpoints: [endpoint] });
  try {
    const logins = names.map((name) => client.rpc.auth.authenticate({ name, password: name }));
    return (await Promise.all(logins)).map(({ token }) => token);
  } finally {
    client.close();
  }
}

test('every API method has a row with its permissions', () => {
  expect(new Set(rows.map(({ method }) => method))).toEqual(new Set(methods.keys()));
});

async function overGrpc(endpoint: string, asked: readonly Row[]): Promise<Outcome> {
  const client = grpcClient(endpoint);
  try {
    return await collectResponses(endpoint, callsOverGrpc(client), asked);
  } finally {
    client.close();
  }
}

describe('kvd', () => {
  let kvd: KvdCluster;
  beforeAll(async () => {
    kvd = await KvdCluster.start(1, flags);
    await addUsers(kvd.endpoints[0]!, users);
  });
  afterAll(() => kvd?.close());

  test('enforces permissions over gRPC', async () => {
    expect(await overGrpc(kvd.endpoints[0]!, rows)).toEqual(expectedOf(rows));
  });

  test('enforces permissions through the JSON gateway', async () => {
    const endpoint = kvd.endpoints[0]!;
    const asked = rows.filter(({ method }) => methods.get(method)!.info.httpPaths !== undefined);
    expect(await collectResponses(endpoint, callsOverGateway(endpoint), asked)).toEqual(expectedOf(asked));
  });
});

test('an embedded member enforces permissions for its clients, but not for the embedding process', async () => {
  const db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  try {
    const endpoint = `127.0.0.1:${db.clientPorts[0]}`;
    await addUsers(endpoint, users);
    expect(await overGrpc(endpoint, rows)).toEqual(expectedOf(rows));
    await db.lease.grant(600, { id: 7n });
    await db.auth.enable();
    const stubs = db.rpc as unknown as Stubs;
    for (const { method, request, allowed } of rows) {
      const { service, name } = methods.get(method)!;
      const call = stubs[service]?.[name];
      if (call === undefined) continue;
      const reported = await call(request).then(
        () => 'ok',
        ({ status, message }) => errorText(status, message),
      );
      expect(`${method} ${reported}`).toBe(`${method} ${textOf(allowed)}`);
    }
  } finally {
    await db.close();
  }
});

/** Every unary method, by service and name. */
type Stubs = Readonly<Record<string, Readonly<Record<string, (request: object) => Promise<unknown>>>>>;

/** Methods for which etcd returns a different error. */
type Rule = readonly [methods: RegExp, (reported: string, caller: string) => string];

const ofEtcd: readonly Rule[] = [
  // etcd validates the URLs before the caller.
  [/MemberAdd/, () => textOf('memberBadUrls')],
  // The stream ends without a reason.
  [/Observe/, (reported) => (reported === 'ok' ? reported : 'nothing')],
];

/** In these versions, Status required root and the Maintenance service had its own error texts. */
const of35: readonly Rule[] = [
  [
    /Status$/,
    (reported, caller) => {
      if (reported !== 'ok' || caller === 'root') return reported;
      return textOf(caller === 'nobody' ? 'userEmpty' : 'permissionDenied');
    },
  ],
  [/Defragment|Hash|Snapshot/, (reported) => reported.replace(/^\d+ etcdserver/, '2 auth')],
  ...ofEtcd,
];

describe.each(newestEtcds())('etcd $version', needsEtcd, (installation) => {
  const rules = installation.minor === '3.5' ? of35 : ofEtcd;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    etcd = await EtcdProcess.start({ installation, flags });
    await addUsers(etcd.endpoint, users);
  });
  afterAll(() => etcd?.stop());

  test('enforces the same permissions as kvd', async () => {
    const asked = rows.filter(({ since }) => since === undefined || since === installation.minor);
    const expected = Object.entries(expectedOf(asked)).map(([method, reported]) => {
      const rule = rules.find(([methods]) => methods.test(method));
      return [method, rule === undefined ? reported : reported.map((one, i) => rule[1](one, callers[i]!))];
    });
    expect(await overGrpc(etcd.endpoint, asked)).toEqual(Object.fromEntries(expected));
  });
});
