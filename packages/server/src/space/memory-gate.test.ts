/** Writes on a member whose memory is full, which leaves 8 MiB for a write and for a response. */
import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk } from '@quorate/base';
import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  type OpenSessionResponse,
  PutRequest,
  RequestId,
  RequestOp,
  Status,
  TxnRequest,
} from '@quorate/proto';
import { Account, CallMemory, type Reply } from '@quorate/rpc';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { memorySizes } from '../common/member-memory.ts';
import { memberDefaults } from '../config.ts';
import type { Member } from '../member.ts';
import { type ManualMember, manualMember } from '../testing/manual-member.ts';
import type { WriteCall } from './write.ts';

const mib = 1024 * 1024;
const limitBytes = 64 * mib;
let host: ManualMember;
let member: Member;
let account: Account;

beforeAll(async () => {
  const initialCluster = [{ name: 'm1', peerUrls: ['http://127.0.0.1:2380'] }];
  const config = { ...memberDefaults, name: 'm1', initialCluster, advertiseClientUrls: [] };
  host = manualMember(config, new MemoryBackendFactory(), new MemoryDisk(), limitBytes);
  member = await host.start();
  await host.until(member.published());
  vi.spyOn(member.memory!, 'sizes', 'get').mockReturnValue(memorySizes(limitBytes, limitBytes, limitBytes));
  account = newAccount();
});

afterEach(() => {
  expect([member.budget!.totalBytes, host.failures]).toEqual([0, []]);
});

afterAll(() => host.until(member.stop()));

function newAccount(): Account {
  return new Account(member.budget!, true, () => {});
}

interface CallOptions {
  readonly account?: Account;
  readonly requestId?: RequestId;
  readonly signal?: AbortSignal;
}

/** Runs `handler` as a call that holds memory until it ends, and returns the encoded response. */
function send(handler: (reply: Reply<never>, call: WriteCall) => void, options: CallOptions = {}): Promise<Buffer> {
  const memory = new CallMemory(options.account ?? account, false);
  const onCancel = (fn: () => void): void => options.signal?.addEventListener('abort', fn);
  const call = {
    metadata: new Map(),
    commonName: undefined,
    memory,
    connection: memory.account,
    requestId: options.requestId,
    onCancel,
  };
  return new Promise<Buffer>((encoded, fail) => {
    handler({ encoded, fail, ok: encoded, pieces: fail }, call);
  }).finally(() => memory.close());
}

function put(key: string, fields: Partial<PutRequest> = {}, options?: CallOptions): Promise<Buffer> {
  const request = PutRequest.create({ key: Buffer.from(key), ...fields });
  return send((reply, call) => member.kv.put(request, reply, call), options);
}

async function drain(prefix: string, prevKv: boolean, options?: CallOptions): Promise<DeleteRangeResponse> {
  const request = DeleteRangeRequest.create({ key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`), prevKv });
  return DeleteRangeResponse.decode(await send((reply, call) => member.kv.deleteRange(request, reply, call), options));
}

async function putValues(prefix: string, count: number): Promise<void> {
  await host.until(Promise.all(Array.from({ length: count }, (_, i) => put(prefix + i, { value: Buffer.alloc(mib) }))));
}

/** Starts transactions of 10 keys that each cost 70 KB to delete, so that 11 fit in a write and 31 in a lease. */
function putLongKeys(prefix: string, transactions: number, lease = 0n): Promise<Buffer>[] {
  return Array.from({ length: transactions }, (_, i) => {
    const keys = Array.from({ length: 10 }, (_, j) => Buffer.from(`${prefix}${i}/${j}`.padEnd(16_500, '.')));
    const success = keys.map((key) => RequestOp.create({ requestPut: PutRequest.create({ key, lease }) }));
    return send((reply, call) => member.kv.txn(TxnRequest.create({ success }), reply, call as never));
  });
}

function countOf(prefix: string): number {
  return member.state.store.read().range(prefix, `${prefix}~`, { countOnly: true }).count;
}

/** Takes the memory for large responses, as a slow download does. */
function slowDownload(): CallMemory {
  const memory = new CallMemory(newAccount(), false);
  memory.setUnsent(20 * mib);
  onTestFinished(() => memory.close());
  return memory;
}

const exhausted = (text: string) => ({ status: Status.RESOURCE_EXHAUSTED, message: expect.stringContaining(text) });

test('rejects a delete of few but long keys', async () => {
  await host.until(Promise.all(putLongKeys('long/', 12)));
  await expect(host.until(drain('long/', false))).rejects.toMatchObject(exhausted('the write does not fit'));
  expect(countOf('long/')).toBe(120);
});

test('checks a delete again after the puts in flight that it does not fit with', async () => {
  await host.until(Promise.all(putLongKeys('grown/', 8)));
  const puts = putLongKeys('grown/more', 4);
  await expect(host.until(drain('grown/', false))).rejects.toMatchObject(exhausted('the write does not fit'));
  await Promise.all(puts);
});

test('bounds a lease by the limit instead of the free memory, and still allows updates and its revocation', async () => {
  const id = 7n;
  await host.until(send((reply, call) => member.leases.grant(LeaseGrantRequest.create({ id, ttl: 600 }), reply, call)));
  const outcomes = await host.until(Promise.allSettled(putLongKeys('leased/', 34, id)));
  const rejected = { status: 'rejected', reason: exhausted('the lease has too many keys') };
  expect(outcomes).toMatchObject([...Array(31).fill({ status: 'fulfilled' }), ...Array(3).fill(rejected)]);
  await host.until(Promise.all(putLongKeys('leased/', 1, id)));
  await host.until(send((reply, call) => member.leases.revoke(LeaseRevokeRequest.create({ id }), reply, call)));
  expect(countOf('leased/')).toBe(0);
});

test('warns once a minute about a lease whose expiry would not fit in the free memory', async () => {
  const id = 0xabn;
  await host.until(send((reply, call) => member.leases.grant(LeaseGrantRequest.create({ id, ttl: 600 }), reply, call)));
  await host.clock.run(60_000);
  const before = host.notices.length;
  await host.until(Promise.all(putLongKeys('warned/', 11, id)));
  expect(host.notices.slice(before)).toEqual([]);
  for (const prefix of ['a', 'b', 'c']) await host.until(Promise.all(putLongKeys(`warned/${prefix}`, 1, id)));
  expect(host.notices.slice(before)).toEqual([
    {
      message: expect.stringContaining('spread its keys over several leases'),
      fields: { lease: 'ab', expiryBytes: 120 * (320 + 4.25 * 16_500), availableBytes: 8 * mib },
    },
  ]);
});

test('rejects a delete whose response cannot fit, and keeps its keys', async () => {
  await putValues('outbox/', 9);
  await expect(host.until(drain('outbox/', true))).rejects.toMatchObject(exhausted('the response does not fit'));
  expect(countOf('outbox/')).toBe(9);
});

test('a write waits for the memory of its response, and delays only later writes of its connection', async () => {
  await putValues('ordered/', 3);
  const download = slowDownload();
  const writes = Promise.all([drain('ordered/', true), put('ordered/later')]);
  await host.until(put('ordered/other', {}, { account: newAccount() }));
  await host.clock.run(100);
  expect(countOf('ordered/')).toBe(4);
  download.close();
  const [{ prevKvs }] = await host.until(writes);
  expect([prevKvs.length, countOf('ordered/'), countOf('ordered/later')]).toEqual([4, 1, 1]);
});

test('a write gets its reserved response even if the memory is used up before it is applied', async () => {
  await putValues('reserved/', 3);
  const drained = drain('reserved/', true);
  const download = slowDownload();
  expect((await host.until(drained)).prevKvs).toHaveLength(3);
  download.close();
});

test('a write that is canceled while it waits has no effect, and the next one proceeds', async () => {
  await putValues('canceled/', 3);
  const download = slowDownload();
  const controller = new AbortController();
  const writes = Promise.allSettled([drain('canceled/', true, controller), put('canceled/later')]);
  controller.abort();
  expect(await host.until(writes)).toMatchObject([{ reason: { code: 'requestCanceled' } }, { status: 'fulfilled' }]);
  expect(countOf('canceled/')).toBe(4);
  download.close();
});

test('a write whose response grows too large after the check reports that it was applied', async () => {
  const puts = putValues('late/', 9);
  const applied = { status: Status.UNKNOWN, message: expect.stringContaining('the write was applied') };
  await expect(host.until(drain('late/', true))).rejects.toMatchObject(applied);
  await puts;
});

test('a retry that does not fit gets its stored result, or an unknown outcome', async () => {
  const opened = await host.until(send((reply, call) => member.sessions.open(reply, call)));
  const { session, secret } = opened as unknown as OpenSessionResponse;
  const attemptOf = (slot: number, attempt: number) => ({
    requestId: RequestId.create({ session, secret, slot, sequence: 1, attempt }),
  });
  await host.until(put('retried/a'));
  await host.until(drain('retried/', true, attemptOf(0, 0)));
  await putValues('retried/', 9);
  expect(await host.until(drain('retried/', true, attemptOf(0, 1)))).toMatchObject({ deleted: 1 });
  await expect(host.until(drain('retried/', true, attemptOf(1, 1)))).rejects.toMatchObject({ status: Status.UNKNOWN });
  expect(countOf('retried/')).toBe(9);
});
