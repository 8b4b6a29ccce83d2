/**
 * Covers calls that the random sequences omit because they would affect later sequences or need
 * users. Each list runs against kvd and a real etcd, and every response field must match. The calls
 * test numeric limits, membership, and requests with two errors, which reveal the validation order.
 */
import { needs } from '@quorate/base/testing';
import {
  type AnyMethod,
  AuthenticateResponse,
  Permission,
  PutRequest,
  RequestOp,
  StatusResponse,
  services,
  TxnRequest,
  WatchCreateRequest,
} from '@quorate/proto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { EtcdProcess, installedEtcds } from '../support/servers/etcd-process.ts';
import { KvdCluster } from '../support/servers/kvd-process.ts';
import { bytesOf as b } from './requests.ts';
import { type Names, textOf } from './text.ts';
import { exceptionsFor } from './version-exceptions.ts';
import { OwnWire } from './wire.ts';

const oracle = installedEtcds().findLast(({ minor }) => minor !== '3.4');
const { kv, watch, lease, cluster, maintenance, auth, lock, election } = services;

/** A method and its request. For a stream, all its requests, each of which gets one response. */
type Call = readonly [AnyMethod, ...object[]];

/** One server, with a connection per user. */
class Side {
  readonly #endpoint: string;
  readonly #wires = new Map<string, OwnWire>();
  #names: Names;

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
    this.#wires.set('', new OwnWire(endpoint));
    const omitted = exceptionsFor(oracle!).unknownFields;
    this.#names = { memberId: 0n, clusterId: 0n, omitted, lease: String };
  }

  async learnIds(): Promise<void> {
    const { body } = await this.#wire('').unary(maintenance.methods.status.path, Buffer.alloc(0));
    const { memberId, clusterId } = StatusResponse.decode(body!).header!;
    this.#names = { ...this.#names, memberId, clusterId };
  }

  async login(name: string): Promise<void> {
    const { path, request } = auth.methods.authenticate;
    const { body } = await this.#wire('').unary(path, request.encode(request.create({ name, password: name })));
    const { token } = AuthenticateResponse.decode(body!);
    this.#wires.set(name, new OwnWire(this.#endpoint, { token }));
  }

  /**
   * Returns the response to each call made as `user`. `OWN` is a placeholder for this member's id.
   */
  async told(calls: readonly Call[], user = ''): Promise<string[]> {
    const lines: string[] = [];
    for (const [method, ...requests] of calls) {
      const { path, request: codec, response, requestStream } = method;
      const messages = requests.map((one) => codec.create(one));
      const encoded = messages.map((one) => codec.encode(one));
      const title = [path, ...messages.map((one) => textOf(codec, one, this.#names))].join(' ');
      const responses = requestStream
        ? await this.#stream(this.#wire(user), method, encoded)
        : [await this.#wire(user).unary(path, encoded[0]!)].map(({ code, message, body }) =>
            body === undefined ? `${code} ${message}` : textOf(response, response.decode(body), this.#names),
          );
      lines.push(...responses.map((response) => `${title}: ${response}`));
    }
    return lines;
  }

  /** Updates this member's URLs and returns them as the member list reports them. */
  async move(peerURLs: string[]): Promise<readonly string[]> {
    const { path, request, response } = cluster.methods.memberUpdate;
    const { memberId: id } = this.#names;
    const { body } = await this.#wire('').unary(path, request.encode({ id, peerURLs }));
    return response.decode(body!).members.find((member) => member.id === id)!.peerURLs;
  }

  close(): void {
    for (const wire of this.#wires.values()) wire.close();
  }

  #wire(user: string): OwnWire {
    return this.#wires.get(user)!;
  }

  /** Waits until every request has a response or the stream has closed. */
  #stream(wire: OwnWire, { path, response }: AnyMethod, requests: readonly Buffer[]): Promise<string[]> {
    return new Promise((resolve) => {
      const responses: string[] = [];
      const add = (response: string, isLast: boolean): void => {
        responses.push(response);
        if (isLast) resolve(responses);
      };
      const stream = wire.stream(path, {
        onMessage: (bytes) =>
          add(textOf(response, response.decode(bytes), this.#names), responses.length + 1 === requests.length),
        onEnd: ({ code, message }) => add(`${code} ${message}`, true),
      });
      for (const request of requests) stream.write(request);
    });
  }
}

const ids = [-1n, -(2n ** 63n), 2n ** 63n - 1n].map((id) => BigInt.asUintN(64, id));
const watched = (init: Partial<WatchCreateRequest>): object => ({ createRequest: WatchCreateRequest.create(init) });
const put = (key: string, rest: Partial<PutRequest> = {}): PutRequest => PutRequest.create({ key: b(key), ...rest });
const writing = (...puts: readonly PutRequest[]): TxnRequest =>
  TxnRequest.create({ success: puts.map((requestPut) => RequestOp.create({ requestPut })) });

const leaseCalls: readonly Call[] = [
  ...[0, -1, 1, -9e15].map((ttl, i): Call => [lease.methods.leaseGrant, { id: BigInt(i + 1), ttl }]),
  ...ids.map((id): Call => [lease.methods.leaseGrant, { id, ttl: 900 }]),
  // The id is already in use and the TTL is too large.
  [lease.methods.leaseGrant, { id: ids[0], ttl: 9_000_000_001 }],
  [kv.methods.put, put('l', { lease: ids[0]! })],
  [kv.methods.put, put('l', { ignoreLease: true, value: b('again'), prevKv: true })],
  [lease.methods.leaseKeepAlive, { id: 0n }, { id: 99n }, { id: ids[1] }, {}],
  [lease.methods.leaseTimeToLive, { id: 0n, keys: true }],
  [lease.methods.leaseRevoke, { id: 0n }],
  ...ids.map((id): Call => [lease.methods.leaseRevoke, { id }]),
  [kv.methods.range, { key: b('l') }],
];

const watchCalls: readonly Call[] = [
  [
    watch.methods.watch,
    ...[ids[0]!, ids[0]!, 0n, ids[2]!].map((watchId) => watched({ key: b('w'), watchId })),
    watched({ key: b('b'), rangeEnd: b('a'), startRevision: -4 }),
    watched({ key: b('b'), rangeEnd: b('a'), watchId: ids[0]! }),
    watched({ startRevision: 2 ** 53 - 1 }),
  ],
];

const memberCalls: readonly Call[] = [
  ...[[], [''], ['x'], ['http://127.0.0.1:1/x'], ['http://127.0.0.1'], ['ftp://127.0.0.1:1']].map(
    (peerURLs): Call => [cluster.methods.memberAdd, { peerURLs, isLearner: true }],
  ),
  [cluster.methods.memberPromote, { id: 9n }],
  [cluster.methods.memberRemove, { id: 9n }],
  [cluster.methods.memberUpdate, { id: 9n, peerURLs: ['http://127.0.0.1:1'] }],
  [maintenance.methods.downgrade, { action: 3, version: 'x' }],
  [maintenance.methods.moveLeader, { targetID: 9n }],
  [maintenance.methods.defragment, {}],
];

const learnerCalls: readonly Call[] = [
  // The first URL is unreachable because no certificates are configured.
  [cluster.methods.memberAdd, { peerURLs: ['https://127.0.0.1:1', 'http://127.0.0.1:1'], isLearner: true }],
  [cluster.methods.memberAdd, { peerURLs: ['http://127.0.0.1:1'] }],
  // The URL is already in use, and the learner limit would be exceeded.
  [cluster.methods.memberAdd, { peerURLs: ['http://127.0.0.1:1'], isLearner: true }],
  [cluster.methods.memberAdd, { peerURLs: ['http://127.0.0.1:2'], isLearner: true }],
  [kv.methods.put, put('alive')],
];

/** User `a` can read and write the range from l to m, and read k. */
const founding: readonly Call[] = [
  ...['root', 'a', 'n'].map((name): Call => [auth.methods.userAdd, { name, password: name }]),
  ...['root', 'r'].map((name): Call => [auth.methods.roleAdd, { name }]),
  [
    auth.methods.roleGrantPermission,
    { name: 'r', perm: Permission.create({ key: b('l'), rangeEnd: b('m'), permType: 2 }) },
  ],
  [auth.methods.roleGrantPermission, { name: 'r', perm: Permission.create({ key: b('k') }) }],
  [auth.methods.userGrantRole, { user: 'root', role: 'root' }],
  [auth.methods.userGrantRole, { user: 'a', role: 'r' }],
  [lease.methods.leaseGrant, { id: 5n, ttl: 900 }],
  [lease.methods.leaseGrant, { id: 7n, ttl: 900 }],
  [kv.methods.put, put('x', { lease: 5n })],
  [auth.methods.authEnable, {}],
];

/** Most of these calls have several errors, at least for some users. */
const doubtful: readonly Call[] = [
  [kv.methods.range, {}],
  [kv.methods.range, { key: b('x'), rangeEnd: b('a') }],
  [kv.methods.deleteRange, { key: b('x'), rangeEnd: b('a') }],
  ...['k', 'x'].flatMap((key): Call[] => [
    [kv.methods.range, { key: b(key), revision: 999 }],
    [kv.methods.put, put(key, { ignoreValue: true, value: b('v') })],
  ]),
  ...['l', 'x'].flatMap((key): Call[] => [
    [kv.methods.put, put(key, { lease: 99n })],
    [kv.methods.put, put(key, { lease: 5n, ignoreValue: true })],
    [kv.methods.put, put(`${key}/none`, { ignoreValue: true })],
    [kv.methods.txn, writing(put(key), put(key))],
    [kv.methods.txn, writing(put(key, { lease: 99n }), put(''))],
    [kv.methods.txn, writing(put(key, { lease: 99n }))],
    [lock.methods.lock, { name: b(key), lease: 99n }],
  ]),
  [kv.methods.compact, { revision: 99_999 }],
  [lease.methods.leaseGrant, { id: 5n, ttl: 9e13 }],
  [lease.methods.leaseRevoke, { id: 99n }],
  [lease.methods.leaseTimeToLive, { id: 99n, keys: true }],
  [maintenance.methods.alarm, { action: 2, alarm: 1 }],
  [maintenance.methods.moveLeader, { targetID: 9n }],
  [maintenance.methods.downgrade, { action: 7 }],
  [cluster.methods.memberRemove, { id: 9n }],
  [cluster.methods.memberPromote, { id: 9n }],
  [auth.methods.userAdd, {}],
  [auth.methods.userDelete, { name: 'none' }],
  [auth.methods.roleGrantPermission, { name: 'none' }],
  [auth.methods.roleRevokePermission, { role: 'none', key: b('k') }],
  [auth.methods.authEnable, {}],
  [election.methods.campaign, { name: b('x'), lease: 99n }],
  [election.methods.proclaim, {}],
  [
    watch.methods.watch,
    watched({ key: b('x'), startRevision: -1 }),
    watched({ key: b('x'), rangeEnd: b('a') }),
    watched({ key: b('k') }),
  ],
  // The last request closes the stream if the user has no permission for its keys.
  [lease.methods.leaseKeepAlive, { id: 99n }, { id: 7n }, { id: 5n }],
];

describe('kvd returns the same responses as etcd', needs('etcd 3.5', oracle !== undefined), () => {
  const sides: Side[] = [];
  let kvd: KvdCluster | undefined;
  let etcd: EtcdProcess | undefined;
  beforeAll(async () => {
    const flags = ['--bcrypt-cost', '4', '--log-level', 'error'];
    kvd = await KvdCluster.start(1, flags);
    etcd = await EtcdProcess.start({ installation: oracle!, flags });
    sides.push(new Side(kvd.endpoints[0]!), new Side(etcd.endpoint));
    for (const side of sides) await side.learnIds();
  });
  afterAll(async () => {
    for (const side of sides) side.close();
    etcd?.stop();
    await kvd?.close();
  });

  async function expectAgreement(calls: readonly Call[], user?: string): Promise<void> {
    const [ours, etcds] = await Promise.all(sides.map((side) => side.told(calls, user)));
    expect(ours).toEqual(etcds);
  }

  test.each([
    ['leases with boundary ids and TTLs', leaseCalls],
    ['watches with boundary ids and revisions', watchCalls],
    ['unknown members and invalid URLs', memberCalls],
  ])('%s', (_name, calls) => expectAgreement(calls));

  test('invalid or unauthorized requests fail with the same error', async () => {
    await expectAgreement(founding);
    for (const user of ['root', 'a', 'n']) for (const side of sides) await side.login(user);
    for (const user of ['', 'n', 'a', 'root']) await expectAgreement(doubtful, user);
    await expectAgreement([[auth.methods.authDisable, {}]], 'root');
  });

  test('a member update preserves the order of the URLs', async () => {
    const urls = ['http://127.0.0.1:4', 'http://127.0.0.1:3'];
    expect(await Promise.all(sides.map((side) => side.move(urls)))).toEqual([urls, urls]);
  });

  test('an unreachable learner', async () => {
    // A new member's id depends on the time, and the list is ordered by id.
    const normalize = (line: string): string =>
      line.replace(/ID: \d+/, 'ID: new').replace(/members: \[.*\]/, 'members');
    const [ours, etcds] = await Promise.all(sides.map((side) => side.told(learnerCalls)));
    expect(ours!.map(normalize)).toEqual(etcds!.map(normalize));
  });
});
