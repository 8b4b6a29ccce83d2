/** Authentication and changing permissions in a simulated cluster. */

import { decide } from '@quorate/auth';
import { SeededRandom } from '@quorate/base';
import {
  type AuthenticateResponse,
  AuthUserAddRequest,
  InternalRaftRequest,
  type KvErrorCode,
  kvErrorCodeOf,
  Permission,
  PermissionType,
  PutRequest,
  type RangeResponse,
  WatchCreateRequest,
  type WatchResponse,
} from '@quorate/proto';
import type { ClientStream, ServerCall, ServiceMethod } from '@quorate/rpc';
import { memberDefaults, memberServices, OwnMetadata } from '@quorate/server';
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { SimCluster, type SimConfig } from './cluster/sim-cluster.ts';

vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 });

const own: ServerCall['metadata'] = new OwnMetadata();
const withToken = (token: string): ServerCall['metadata'] => ({
  get: (name) => (name === 'authorization' ? `Bearer ${token}` : undefined),
});
const none: ServerCall['metadata'] = { get: () => undefined };

interface Outcome {
  readonly message: unknown;
  readonly error: Error | undefined;
}

/** A started call and its first response. */
class Call implements ServerCall {
  readonly path = '';
  readonly peer = 'test';
  readonly timeoutMs = undefined;
  readonly commonName: string | undefined;
  readonly metadata: ServerCall['metadata'];
  readonly queuedBytes = 0;
  cancelled = false;
  readonly responses: Outcome[] = [];
  readonly #cancelListeners: (() => void)[] = [];
  readonly #method: ServiceMethod;

  constructor(method: ServiceMethod, metadata: ServerCall['metadata'], commonName?: string) {
    this.#method = method;
    this.metadata = metadata;
    this.commonName = commonName;
  }

  begin(request: Record<string, unknown>): this {
    const message = (this.#method.request as { create(init: object): unknown }).create(request);
    const handler = this.#method.handler as unknown as (...args: unknown[]) => void;
    const requests: ClientStream<unknown> = {
      onMessage: (fn) => queueMicrotask(() => fn(message)),
      onEnd: () => {},
      pause: () => {},
      resume: () => {},
    };
    try {
      handler(this.#method.kind === 'bidi' ? requests : message, this, this);
    } catch (error) {
      this.fail(error);
    }
    return this;
  }

  leave(): void {
    this.cancelled = true;
    for (const listener of this.#cancelListeners) listener();
  }

  onCancel(fn: () => void): void {
    this.#cancelListeners.push(fn);
  }
  setHeader(): void {}
  setTrailer(): void {}
  onDrain(): void {}
  sendHeaders(): void {}
  end(): void {}
  ok(message: unknown): void {
    this.responses.push({ message, error: undefined });
  }
  encoded(bytes: Buffer): void {
    this.ok(this.#method.response.decode(bytes));
  }
  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }
  send(message: unknown): boolean {
    this.ok(message);
    return true;
  }
  sendEncoded(bytes: Buffer): boolean {
    this.encoded(bytes);
    return true;
  }
  fail(error: unknown): void {
    this.responses.push({ message: undefined, error: error as Error });
  }
}

let cluster: SimCluster;

async function start(size: number, seed = 1, config: SimConfig = memberDefaults): Promise<void> {
  cluster = new SimCluster({ seed, size, config });
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
}

function methodOf(name: string, member: number): ServiceMethod {
  return memberServices(cluster.members[member]!.running!).find(({ path }) => path.endsWith(`.${name}`))!;
}

/** Starts `Auth/UserAdd` or another Auth method on a member. */
function begin(name: string, request: Record<string, unknown>, metadata = own, member = 0): Call {
  return new Call(methodOf(name, member), metadata).begin(request);
}

async function send(name: string, request: Record<string, unknown> = {}, metadata = own, member = 0): Promise<Outcome> {
  const call = begin(name, request, metadata, member);
  await cluster.runUntil(`a response to ${name}`, () => call.responses.length > 0, 20_000);
  call.leave();
  return call.responses[0]!;
}

async function must(name: string, request: Record<string, unknown> = {}): Promise<unknown> {
  const { message, error } = await send(name, request);
  if (error !== undefined) throw error;
  return message;
}

async function logIn(name: string, member = 0): Promise<ServerCall['metadata']> {
  const { message, error } = await send('Auth/Authenticate', { name, password: name }, none, member);
  if (error !== undefined) throw error;
  return withToken((message as AuthenticateResponse).token);
}

const key = (text: string): Buffer => Buffer.from(text);
const { READ, WRITE, READWRITE } = PermissionType;

/** Creates root, and users that each have their own role for `/a/` or `/b/`. */
async function enable(): Promise<void> {
  await must('Auth/UserAdd', AuthUserAddRequest.create({ name: 'root', password: 'root' }) as never);
  await must('Auth/UserGrantRole', { user: 'root', role: 'root' });
  for (const [name, permType, place] of [
    ['reader', READ, '/a/'],
    ['writer', WRITE, '/a/'],
    ['other', READWRITE, '/b/'],
  ] as const) {
    await must('Auth/UserAdd', { name, password: name });
    await must('Auth/RoleAdd', { name });
    const perm = Permission.create({ permType, key: key(place), rangeEnd: key(place.replace(/.$/, '0')) });
    await must('Auth/RoleGrantPermission', { name, perm });
    await must('Auth/UserGrantRole', { user: name, role: name });
  }
  await must('KV/Put', { key: key('/a/1') });
  await must('Auth/AuthEnable');
}

const letters: Readonly<Partial<Record<KvErrorCode, string>>> = {
  userEmpty: 'e',
  invalidAuthToken: 't',
  permissionDenied: 'd',
};

function letterOf({ message, error }: Outcome): string {
  const reason = (message as Partial<WatchResponse> | undefined)?.cancelReason?.replace(/^.* desc = /, '');
  return letters[kvErrorCodeOf(error?.message ?? reason ?? '')!] ?? '.';
}

describe('auth on three members', () => {
  beforeEach(async () => {
    await start(3, 1, { ...memberDefaults, clientCertAuth: true });
    await enable();
  });

  test('a token is immediately valid on every member until the password changes', async () => {
    const reader = await logIn('reader', 1);
    const range = { key: key('/a/1'), serializable: true };
    for (const member of [0, 1, 2]) expect(letterOf(await send('KV/Range', range, reader, member))).toBe('.');
    await must('Auth/UserChangePassword', { name: 'reader', password: 'other' });
    for (const member of [0, 1, 2])
      expect(letterOf(await send('KV/Range', { ...range, serializable: false }, reader, member))).toBe('t');
  });

  test('a token expires after being unused for its TTL', async () => {
    const [idle, used] = [await logIn('reader'), await logIn('reader')];
    const range = { key: key('/a/1') };
    for (let i = 0; i < 4; i++) {
      await cluster.run(100_000);
      expect(letterOf(await send('KV/Range', range, used))).toBe('.');
    }
    expect(letterOf(await send('KV/Range', range, idle))).toBe('t');
  });

  test('a new permission immediately applies on every member', async () => {
    const other = await logIn('other');
    for (const [i, member] of [0, 1, 2, 0, 1, 2].entries()) {
      const at = { key: key(`/c/${i}`) };
      expect(letterOf(await send('KV/Put', at, other, member))).toBe('d');
      await must('Auth/RoleGrantPermission', {
        name: 'other',
        perm: Permission.create({ ...at, permType: READWRITE }),
      });
      expect(letterOf(await send('KV/Put', at, other, member))).toBe('.');
    }
  });

  test('a put is authorized at its position in the log, not when it arrives', async () => {
    const writer = await logIn('writer');
    const stored: string[] = [];
    /** Sends puts to each member in turn until a change completes, and returns their results. */
    const putsDuring = async (name: string, request: Record<string, unknown>): Promise<string> => {
      const change = begin(name, request);
      const puts: Call[] = [];
      while (change.responses.length === 0) {
        const text = key(`/a/${name} ${puts.length}`);
        puts.push(begin('KV/Put', { key: text, value: text }, writer, puts.length % 3));
        await cluster.run(1);
      }
      await cluster.runUntil('responses', () => puts.every(({ responses }) => responses.length > 0), 20_000);
      const verdicts = puts.map(({ responses }) => letterOf(responses[0]!));
      for (const [i, verdict] of verdicts.entries()) if (verdict === '.') stored.push(`/a/${name} ${i}`);
      return [...new Set(verdicts)].sort().join('');
    };
    const putAfterwards = async (): Promise<string> => letterOf(await send('KV/Put', { key: key('/a/1') }, writer));

    expect(await putsDuring('Auth/RoleAdd', { name: 'new' })).toBe('.');
    expect(await putsDuring('Auth/UserRevokeRole', { name: 'writer', role: 'writer' })).toBe('.d');
    expect(await putAfterwards()).toBe('d');
    await must('Auth/UserGrantRole', { user: 'writer', role: 'writer' });
    expect(await putAfterwards()).toBe('.');
    await must('Auth/UserDelete', { name: 'writer' });
    expect(await putAfterwards()).toBe('t');
    const { message } = await send('KV/Range', { key: key('/a/A'), rangeEnd: key('/a/B') });
    const rows = (message as RangeResponse).kvs.map(({ key: name, value }) => [String(name), String(value)]);
    expect(rows).toEqual(stored.sort().map((text) => [text, text]));
  });

  test('cancels only the watches whose callers lose read permission', async () => {
    const watch = { createRequest: WatchCreateRequest.create({ key: key('/a/1') }) };
    const watching = begin('Watch/Watch', watch, await logIn('reader'), 1);
    const root = begin('Watch/Watch', watch, await logIn('root'), 1);
    await cluster.runUntil(
      'both watches to be created',
      () => watching.responses.length + root.responses.length === 2,
      10_000,
    );
    await must('Auth/UserRevokeRole', { name: 'reader', role: 'reader' });
    await must('KV/Put', { key: key('/a/1'), value: key('secret') });
    await cluster.runUntil('the event', () => root.responses.length === 2, 10_000);
    expect(watching.responses.map(letterOf)).toEqual(['.', 'd']);
    expect(root.responses.map(({ message }) => (message as WatchResponse).events.length)).toEqual([0, 1]);
  });

  test('removes a lock waiter that loses its permission', async () => {
    await must('Auth/RoleGrantPermission', {
      name: 'other',
      perm: Permission.create({ key: key('/a/line/'), rangeEnd: key('/a/line0'), permType: READWRITE }),
    });
    await must('Lock/Lock', { name: key('/a/line') });
    const waiting = begin('Lock/Lock', { name: key('/a/line') }, await logIn('other'));
    await cluster.run(1_000);
    expect(waiting.responses).toEqual([]);
    await must('Auth/UserRevokeRole', { name: 'other', role: 'other' });
    await cluster.runUntil('the call to finish', () => waiting.responses.length > 0, 10_000);
    expect(letterOf(waiting.responses[0]!)).toBe('d');
  });

  test('rejects an anonymous lock waiter once auth is enabled', async () => {
    await must('Auth/AuthDisable');
    await must('Lock/Lock', { name: key('/a/line') });
    const waiting = begin('Lock/Lock', { name: key('/a/line') }, none);
    await cluster.run(1_000);
    await must('Auth/AuthEnable');
    await cluster.runUntil('the call to finish', () => waiting.responses.length > 0, 10_000);
    expect(letterOf(waiting.responses[0]!)).toBe('e');
  });

  test('authenticates by client certificate without a token, except through the gateway', async () => {
    const range = methodOf('KV/Range', 0);
    const gateway = { get: (name: string) => (name === 'grpcgateway-accept' ? 'application/json' : undefined) };
    const calls = [none, gateway, withToken('wrong.1')].map((metadata) =>
      new Call(range, metadata, 'reader').begin({ key: key('/a/1') }),
    );
    await cluster.runUntil('responses', () => calls.every(({ responses }) => responses.length > 0), 10_000);
    expect(calls.map(({ responses }) => letterOf(responses[0]!))).toEqual(['.', 'e', 't']);
  });
});

/** Serializes a member's users and its authorization decisions for them. */
function usersOf(member: number): string {
  const { auth } = cluster.members[member]!.running!.state;
  const verdicts = auth.userNames.flatMap((username) =>
    [...'abc'].map((letter) => {
      const caller = { username, authRevision: auth.revision };
      const put = PutRequest.create({ key: key(letter), prevKv: true });
      return `${username} ${letter} ${decide(auth, caller, 'propose', InternalRaftRequest.create({ put }))}`;
    }),
  );
  return [auth.enabled, auth.revision, ...auth.roleNames, ...verdicts].join('\n');
}

test.each([2, 3, 4])('users converge on all members despite faults, seed %d', async (seed) => {
  // Makes members that were down need a snapshot.
  await start(3, seed, { ...memberDefaults, snapshotCount: 20, snapshotCatchUpEntries: 5, keptLogBytes: 0 });
  await enable();
  const random = new SeededRandom(seed);
  const one = (letters: string): string => letters[random.below(letters.length)]!;
  const requests: readonly (() => [string, Record<string, unknown>])[] = [
    () => ['Auth/UserAdd', { name: one('uvw'), password: 'p' }],
    () => ['Auth/UserDelete', { name: one('uvw') }],
    () => ['Auth/RoleAdd', { name: one('rst') }],
    () => ['Auth/RoleDelete', { role: one('rst') }],
    () => ['Auth/UserGrantRole', { user: one('uvw'), role: one('rst') }],
    () => [
      'Auth/RoleGrantPermission',
      { name: one('rst'), perm: Permission.create({ key: key(one('abc')), permType: READWRITE }) },
    ],
    () => ['Auth/RoleRevokePermission', { role: one('rst'), key: key(one('abc')) }],
    () => ['KV/Put', { key: key(one('abc')) }],
  ];
  for (let i = 0; i < 150; i++) {
    const member = random.below(3);
    if (cluster.members[member]!.running?.isServing === true)
      begin(...requests[random.below(requests.length)]!(), own, member);
    await cluster.run(random.below(100));
    const other = cluster.members[random.below(3)]!;
    if (random.below(15) === 0) other.crash(random.below(2) === 0 ? 'power' : 'process');
    if (random.below(10) === 0) other.start();
  }
  for (const member of cluster.members) member.start();
  await cluster.runUntil('all members to catch up', () => cluster.converged(), 120_000);
  const users = usersOf(0);
  expect(users).toContain('undefined');
  expect([usersOf(1), usersOf(2)]).toEqual([users, users]);
});

test('enabling authentication cancels anonymous watches, but not those of the embedding application', async () => {
  await start(1);
  const watch = { createRequest: WatchCreateRequest.create({ key: key('/a/1') }) };
  const [embedded, remote] = [begin('Watch/Watch', watch), begin('Watch/Watch', watch, none)];
  await enable();
  await must('KV/Put', { key: key('/a/1') });
  await cluster.run(100);
  const summary = ({ responses }: Call): (string | number)[] =>
    responses.map(({ message }) =>
      (message as WatchResponse).canceled ? 'canceled' : (message as WatchResponse).events.length,
    );
  expect([summary(embedded), summary(remote)]).toEqual([
    [0, 1, 1],
    [0, 1, 'canceled'],
  ]);
});

test('a watch gets no events from a snapshot in which its caller lost read permission', async () => {
  const smallLog = { snapshotCount: 5, snapshotCatchUpEntries: 1, keptLogBytes: 0, walSegmentBytes: 4_096 };
  await start(3, 1, { ...memberDefaults, ...smallLog });
  await enable();
  // The installation then takes several turns, because it has WAL segments to delete.
  for (let i = 0; i < 3; i++) await must('KV/Put', { key: key('/b/1'), value: Buffer.alloc(4_096) });
  const leader = cluster.members.indexOf(cluster.leader()!);
  const lagging = (leader + 1) % 3;
  const watch = { createRequest: WatchCreateRequest.create({ key: key('/a/1') }) };
  const watching = begin('Watch/Watch', watch, await logIn('reader'), lagging);
  await cluster.runUntil('the watch to be created', () => watching.responses.length === 1, 10_000);
  cluster.network.disturbLink(cluster.members[leader]!.url, cluster.members[lagging]!.url, { isCut: true });
  await send('Auth/UserRevokeRole', { name: 'reader', role: 'reader' }, own, leader);
  for (let i = 0; i < 20; i++) await send('KV/Put', { key: key('/a/1'), value: key('secret') }, own, leader);
  await cluster.run(1_000);
  const installedBefore = cluster.hits.get('snapshotAfterSwap') ?? 0;

  cluster.network.clearLinks();
  await cluster.runUntil('the member to catch up', () => cluster.converged(), 30_000);
  await cluster.run(100);

  expect(cluster.hits.get('snapshotAfterSwap')).toBe(installedBefore + 1);
  expect(watching.responses.map(letterOf)).toEqual(['.', 'd']);
});
