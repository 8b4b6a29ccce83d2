/** The order of writes on a member whose free space, compaction and backlog the tests control. */
import { setImmediate } from 'node:timers/promises';
import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import { compare, op } from '@quorate/client';
import { Calls } from '@quorate/client/internal';
import { kvService, PutRequest, RequestId, Status, services } from '@quorate/proto';
import type { Reply, UnaryHandler } from '@quorate/rpc';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { memberDefaults } from '../config.ts';
import { Proposals } from '../consensus/proposals.ts';
import type { Member } from '../member.ts';
import { Forwarder } from '../services/forwarder.ts';
import { guardedMethods } from '../services/guarded-methods.ts';
import { MemberChannel } from '../services/member-channel.ts';
import { memberServices } from '../services/services.ts';
import { type ManualMember, manualMember } from '../testing/manual-member.ts';
import { HistoryCompactor } from './history-compactor.ts';
import type { WriteCall } from './write.ts';
import { longShortageMs, queuedWritesMax, writesInFlightMax } from './write-queue.ts';

const { put, txn, deleteRange, range } = kvService.methods;
const { leaseGrant, leaseRevoke } = services.lease.methods;
const quotaBackendBytes = 1e9;
const requestTimeoutMs = 7_000;
const key = Buffer.from('k');
const otherKey = Buffer.from('other');
const small = { key, value: Buffer.from('small') };
const large = { key, value: Buffer.alloc(100_000) };

let host: ManualMember;
let member: Member;
let freeBytes: number;
let isCompacting: boolean;
let isBacklogged: boolean;
/** The outcomes of the tracked calls, in the order of their responses. */
let outcomes: string[];

async function start(memoryLimitBytes?: number, quotaBytes = quotaBackendBytes): Promise<void> {
  const initialCluster = [{ name: 'm1', peerUrls: ['http://127.0.0.1:2380'] }];
  const config = { ...memberDefaults, name: 'm1', initialCluster, advertiseClientUrls: [] };
  host = manualMember(
    { ...config, quotaBackendBytes: quotaBytes, disarmNoSpace: true },
    new MemoryBackendFactory(),
    new MemoryDisk(),
    memoryLimitBytes,
  );
  member = await host.start();
  await host.until(member.published());
  [freeBytes, isCompacting, isBacklogged, outcomes] = [quotaBytes, true, false, []];
  member.state.backend.sizeInUseBytes = () => quotaBytes - freeBytes;
  vi.spyOn(HistoryCompactor.prototype, 'freeSpace').mockImplementation(() => isCompacting);
  vi.spyOn(Proposals.prototype, 'isBacklogged', 'get').mockImplementation(() => isBacklogged);
}

afterEach(async () => {
  vi.restoreAllMocks();
  await host.until(member.stop());
  expect([member.budget?.totalBytes ?? 0, host.failures]).toEqual([0, []]);
});

/** Opens an embedded connection. */
function connect(usesRequestIds = false): Calls & { readonly channel: MemberChannel } {
  const { clock } = host;
  const { methods } = guardedMethods(member, memberServices(member), { clock, meter: silentMeter, guards: [] });
  const channel = new MemberChannel(methods, { clock, logger: silentLogger, budget: member.budget, usesRequestIds });
  return Object.assign(Calls.embedded(channel, { clock, random: new SeededRandom(1) }), { channel });
}

/** Sends a put as a network call. */
function networkPut(connection: string, fields: Partial<PutRequest>, more: Partial<WriteCall> = {}): Promise<unknown> {
  const call = { metadata: new Map(), commonName: undefined, connection, ...more };
  return new Promise((ok, fail) => {
    member.kv.put(PutRequest.create(fields), { ok, encoded: ok, fail } as unknown as Reply<never>, call);
  });
}

function track(name: string, call: Promise<unknown>): void {
  call.then(
    () => outcomes.push(name),
    (error) => outcomes.push(`${name}: ${error.code}`),
  );
}

/** Returns the outcomes of the next `ms` milliseconds. */
async function outcomesAfter(ms = 300): Promise<string[]> {
  await host.clock.run(ms);
  return outcomes.splice(0);
}

describe.for([
  { limitBytes: undefined, usesRequestIds: false },
  { limitBytes: 256e6, usesRequestIds: true },
])('near the quota, with %o', ({ limitBytes, usesRequestIds }) => {
  let calls: Calls;

  beforeEach(async () => {
    await start(limitBytes);
    calls = connect(usesRequestIds);
    await host.until(calls.unary(leaseGrant, { id: 1n, ttl: 600 }));
    freeBytes = 50_000;
  });

  test('writes that fit wait behind one that does not, and so does a delete that follows them', async () => {
    track('large', calls.unary(put, large));
    track('put', calls.unary(put, small));
    track('delete', calls.unary(deleteRange, { key }));
    track('txn', calls.unary(txn, { success: [op.put('k', 'txn')] }));
    track('grant', calls.unary(leaseGrant, { ttl: 600 }));
    expect(await outcomesAfter()).toEqual([]);
    freeBytes = quotaBackendBytes;
    expect(await outcomesAfter()).toEqual(['large', 'put', 'delete', 'txn', 'grant']);
  });

  test('no write overtakes another during a short wait for space', async () => {
    for (let round = 0; round < 2; round++) {
      freeBytes = 0;
      track('put', calls.unary(put, large));
      track('delete', calls.unary(deleteRange, { key: otherKey }));
      expect(await outcomesAfter(longShortageMs - 200)).toEqual([]);
      freeBytes = quotaBackendBytes;
      expect(await outcomesAfter()).toEqual(['put', 'delete']);
    }
  });

  test('during a long wait, writes that need no space overtake those of other keys, in their own order', async () => {
    freeBytes = 0;
    track('large', calls.unary(put, large));
    track('delete', calls.unary(deleteRange, { key: otherKey }));
    track('small', calls.unary(put, small));
    track('revoke', calls.unary(leaseRevoke, { id: 1n }));
    track('txn', calls.unary(txn, { success: [op.delete(otherKey)] }));
    expect(await outcomesAfter(longShortageMs + 100)).toEqual(['delete', 'revoke', 'txn']);
    track('later', calls.unary(deleteRange, { key: otherKey }));
    expect(await outcomesAfter(50)).toEqual(['later']);
    track('put of other', calls.unary(put, { key: otherKey }));
    track('delete of other', calls.unary(deleteRange, { key: otherKey }));
    expect(await outcomesAfter()).toEqual([]);
    freeBytes = quotaBackendBytes;
    expect(await outcomesAfter()).toEqual(['large', 'small', 'put of other', 'delete of other']);
  });

  test.for<[string, () => Promise<unknown>]>([
    ['a delete', () => calls.unary(deleteRange, { key })],
    ['a range delete', () => calls.unary(deleteRange, { key: Buffer.from('a'), rangeEnd: Buffer.from('\0') })],
    ['a transaction', () => calls.unary(txn, { compare: [compare.version(key, '>', 0)], success: [op.delete('a')] })],
    ['a revocation', () => calls.unary(leaseRevoke, { id: 1n })],
  ])('%s never overtakes a put of its key', async ([, send]) => {
    await host.until(calls.unary(put, { ...small, lease: 1n }));
    track('put', calls.unary(put, large));
    track('later', send());
    expect(await outcomesAfter(2 * longShortageMs)).toEqual([]);
    freeBytes = quotaBackendBytes;
    expect(await outcomesAfter()).toEqual(['put', 'later']);
  });

  test('a waiting write delays no read and no other connection', async () => {
    track('large', calls.unary(put, large));
    track('read', calls.unary(range, { key }));
    track('embedded', connect().unary(put, small));
    track('network', networkPut('a', small));
    expect((await outcomesAfter()).sort()).toEqual(['embedded', 'network', 'read']);
    calls.close();
  });

  test('a write that expires or is aborted has no effect, and the next one proceeds', async () => {
    const abort = new AbortController();
    const expired = calls.unary(put, large, { timeoutMs: 1_000 });
    const aborted = calls.unary(put, small, { signal: abort.signal });
    const failures = Promise.allSettled([expired, aborted]);
    track('next', calls.unary(put, small));
    await host.clock.run(100);
    abort.abort(new Error('enough'));
    expect(await outcomesAfter(1_000)).toEqual(['next']);
    const reasons = [{ status: Status.DEADLINE_EXCEEDED, sent: false }, abort.signal.reason];
    expect(await failures).toMatchObject(reasons.map((reason) => ({ reason })));
    freeBytes = quotaBackendBytes;
    await host.clock.run(300);
    expect(member.state.store.currentRevision).toBe(2);
  });

  test('the waits for space do not add up', async () => {
    for (const request of [large, small, large, small]) track(`${request.value.length}`, calls.unary(put, request));
    track('delete', calls.unary(deleteRange, { key }));
    expect(await outcomesAfter(requestTimeoutMs - 100)).toEqual([]);
    expect((await outcomesAfter()).sort()).toEqual(['100000: noSpace', '100000: noSpace', '5', '5', 'delete']);
  });

  test('an invalid write is validated only if it fits', async () => {
    const duplicates = (value: Buffer) => ({ success: [op.put('k', value), op.put('k', value)] });
    track('put', calls.unary(put, { value: small.value }));
    track('txn', calls.unary(txn, duplicates(small.value)));
    track('network', networkPut('a', { value: small.value }));
    expect((await outcomesAfter()).sort()).toEqual(['network: emptyKey', 'put: emptyKey', 'txn: duplicateKey']);
    isCompacting = false;
    track('put', calls.unary(put, { value: large.value }));
    track('txn', calls.unary(txn, duplicates(large.value)));
    expect(await outcomesAfter()).toEqual(['put: noSpace', 'txn: noSpace']);
  });

  test('a full store rejects all waiting writes without delay, and still deletes', async () => {
    isCompacting = false;
    for (const request of [large, small, large]) track('put', calls.unary(put, request));
    track('delete', calls.unary(deleteRange, { key }));
    expect(await outcomesAfter(50)).toEqual([...Array(3).fill('put: noSpace'), 'delete']);
  });

  test('under the alarm, a burst is rejected in the next iteration of the event loop', async () => {
    [freeBytes, isCompacting] = [0, false];
    await expect(host.until(calls.unary(put, small))).rejects.toMatchObject({ code: 'noSpace' });
    const burst = Array.from({ length: 50 }, () => calls.unary(put, small));
    for (const call of burst) track('put', call);
    // A caller that retries in a loop would otherwise block the event loop.
    await setImmediate();
    expect(outcomes).toEqual([]);
    freeBytes = quotaBackendBytes;
    expect(await outcomesAfter()).toEqual(Array(50).fill('put: noSpace'));
  });
});

test('a burst that does not fit raises the alarm once, and the writes that fit succeed', async () => {
  await start(undefined, 1e6);
  [freeBytes, isCompacting] = [80_000, false];
  const calls = connect();
  const { alarms } = member.state;
  const activate = alarms.activate.bind(alarms);
  const raised = vi.spyOn(alarms, 'activate').mockImplementationOnce((...args) => {
    queueMicrotask(() => track('other', networkPut('b', small)));
    return activate(...args);
  });
  for (const request of [large, large, small, large, small, large])
    track(request === large ? 'large' : 'small', calls.unary(put, request));
  expect((await outcomesAfter()).sort()).toEqual([...Array(4).fill('large: noSpace'), 'other', 'small', 'small']);
  expect(raised).toHaveBeenCalledOnce();
});

describe('network calls near the quota', () => {
  beforeEach(async () => {
    await start();
    freeBytes = 50_000;
  });

  test('keep their order, and are rejected only where too many would wait', async () => {
    const waiting = [large, ...Array(queuedWritesMax - 1).fill(small)].map((request) => networkPut('a', request));
    track('excess', networkPut('a', small));
    track('other', networkPut('b', small));
    expect(await outcomesAfter()).toEqual(['excess: tooManyRequests', 'other']);
    freeBytes = quotaBackendBytes;
    await host.until(Promise.all(waiting));
    const { kvs } = await host.until(connect().unary(range, { key }));
    expect(String(kvs[0]!.value)).toBe('small');
  });

  test('a retry that lacks space gets its stored result in its turn', async () => {
    const { session, secret } = await host.until(
      new Promise<RequestId>((ok, fail) =>
        member.sessions.open({ ok, fail } as never, { metadata: new Map() } as never),
      ),
    );
    const attemptOf = (attempt: number) => ({ requestId: RequestId.create({ session, secret, sequence: 1, attempt }) });
    freeBytes = quotaBackendBytes;
    await host.until(networkPut('a', large, attemptOf(0)));
    freeBytes = 50_000;
    track('retry', networkPut('b', large, attemptOf(1)));
    track('next', networkPut('b', small));
    expect(await outcomesAfter(requestTimeoutMs + 300)).toEqual(['retry', 'next']);
    expect(member.state.store.currentRevision).toBe(3);
  });
});

describe('embedded calls', () => {
  test('wait in order beyond the limit of writes in flight, which other connections do not share', async () => {
    await start();
    const calls = connect();
    const burst = Array.from({ length: writesInFlightMax + 2 }, () => calls.unary(put, small));
    const other = connect().unary(put, small);
    const responses = await host.until(Promise.all(burst.toSpliced(writesInFlightMax, 0, other)));
    expect(responses.map(({ header }) => header!.revision)).toEqual(responses.map((_, i) => i + 2));
  });

  test('of different processes that share a channel do not wait for each other', async () => {
    await start();
    freeBytes = 50_000;
    const { methods } = new Forwarder(connect().channel);
    const handler = methods.find(({ path }) => path === put.path)!.handler as UnaryHandler<Buffer, Buffer>;
    const forward = (connection: string, fields: Partial<PutRequest>): Promise<unknown> =>
      new Promise((encoded, fail) => {
        const call = { path: put.path, metadata: new Map(), connection, onCancel: () => {} };
        handler(PutRequest.encode(PutRequest.create(fields)), call as never, { encoded, fail } as never);
      });
    track('large', forward('a', large));
    track('same', forward('a', small));
    track('other', forward('b', small));
    expect(await outcomesAfter()).toEqual(['other']);
  });

  test('can delete while more puts lack space than may be in flight', async () => {
    await start();
    const calls = connect();
    freeBytes = 0;
    const puts = Array.from({ length: writesInFlightMax + 1 }, () => calls.unary(put, small));
    track('delete', calls.unary(deleteRange, { key: otherKey }));
    expect(await outcomesAfter(longShortageMs + 100)).toEqual(['delete']);
    freeBytes = quotaBackendBytes;
    await host.until(Promise.all(puts));
  });

  test('wait for a backlogged member without being evicted, and then have their whole wait for space', async () => {
    await start(256e6);
    const calls = connect();
    const keys = [...'abcdefghij'];
    isBacklogged = true;
    for (const name of keys) track(name, calls.unary(put, { key, value: Buffer.alloc(1e6) }, { timeoutMs: 60_000 }));
    expect(await outcomesAfter(requestTimeoutMs + 100)).toEqual([]);
    [isBacklogged, freeBytes] = [false, 0];
    expect(await outcomesAfter(1_000)).toEqual([]);
    freeBytes = quotaBackendBytes;
    expect(await outcomesAfter()).toEqual(keys);
  });

  test('are reported as not sent if their channel stops while they wait', async () => {
    await start();
    const { channel } = connect();
    isBacklogged = true;
    const waiting = channel.unary(put.path, PutRequest.encode(PutRequest.create(small)), { metadata: {} } as never);
    channel.stop();
    await expect(waiting).rejects.toMatchObject({ status: Status.UNAVAILABLE, sent: false });
    isBacklogged = false;
    await host.clock.run(100);
    expect(member.state.store.currentRevision).toBe(1);
  });
});
