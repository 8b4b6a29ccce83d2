/**
 * Embedded calls on a member whose memory limit allows 2 MiB of requests and 8 MiB of responses.
 */
import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, SeededRandom, silentLogger } from '@quorate/base';
import { Calls } from '@quorate/client/internal';
import {
  DeleteRangeRequest,
  kvService,
  PutRequest,
  RangeRequest,
  RangeRequestSortTarget,
  RequestOp,
  Status,
  TxnRequest,
} from '@quorate/proto';
import { Account, Reservation } from '@quorate/rpc';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { memberDefaults } from '../config.ts';
import type { Member } from '../member.ts';
import { type ManualMember, manualMember } from '../testing/manual-member.ts';
import { MemberChannel } from './member-channel.ts';
import { keyServices } from './services.ts';

const { deleteRange, put, range, rangeStream, txn } = kvService.methods;
const mib = 1024 * 1024;
const keyCount = 40;
const all = { key: Buffer.from('k'), rangeEnd: Buffer.from('l') };
const read = (more: Partial<RangeRequest>): RequestOp =>
  RequestOp.create({ requestRange: RangeRequest.create({ ...all, ...more }) });

let host: ManualMember;
let member: Member;
let calls: Calls;
let peakRequestBytes = 0;

beforeAll(async () => {
  const initialCluster = [{ name: 'm1', peerUrls: ['http://127.0.0.1:2380'] }];
  const config = { ...memberDefaults, name: 'm1', initialCluster, advertiseClientUrls: [] };
  host = manualMember(config, new MemoryBackendFactory(), new MemoryDisk(), 64 * mib);
  member = await host.start();
  await host.until(member.published());
  const { clock } = host;
  const channel = new MemberChannel(keyServices(member), { clock, logger: silentLogger, budget: member.budget });
  calls = Calls.embedded(channel, { clock, random: new SeededRandom(1) });
  const value = Buffer.alloc(mib / 4);
  const puts = Array.from({ length: keyCount }, (_, i) => calls.unary(put, { key: Buffer.from(`k${i}`), value }));
  peakRequestBytes = member.budget!.requests.usedBytes;
  await host.until(Promise.all(puts));
});

afterEach(() => {
  expect([member.budget!.totalBytes, host.failures]).toEqual([0, []]);
});

afterAll(() => host.until(member.stop()));

test('a burst of writes waits for the budget', () => {
  expect(peakRequestBytes).toBeGreaterThan(mib / 2);
  expect(peakRequestBytes).toBeLessThan(1.5 * mib);
  expect(member.state.store.currentRevision).toBe(keyCount + 1);
});

const reads = {
  range: async (limit: number) => (await calls.unary(range, { ...all, limit })).kvs,
  'sorted range': async (limit: number) =>
    (await calls.unary(range, { ...all, limit, sortTarget: RangeRequestSortTarget.MOD })).kvs,
  transaction: async (limit: number) =>
    (await calls.unary(txn, { success: [read({ limit })] })).responses[0]!.responseRange!.kvs,
};

test.for(Object.entries(reads))('a %s that cannot fit is rejected with advice', async ([, list]) => {
  const rejection = { status: Status.RESOURCE_EXHAUSTED, message: expect.stringContaining('paginate') };
  await expect(host.until(list(0))).rejects.toMatchObject(rejection);
});

test.for(Object.entries(reads))('each of many concurrent reads of a %s takes its turn', async ([, list]) => {
  member.budget!.takePeakBytes();
  const limits = [30, 10, 10, 10, 10, 1, 10, 10];
  const lists = await host.until(Promise.all(limits.map(list)));
  expect(lists.map(({ length }) => length)).toEqual(limits);
  const peakBytes = member.budget!.takePeakBytes();
  expect(peakBytes).toBeGreaterThan(7 * mib);
  expect(peakBytes).toBeLessThanOrEqual(12 * mib);
});

test('reads wait while the budget is used up, except for small ones', async () => {
  const other = new Reservation(new Account(member.budget!, false, () => {}).responses);
  other.resize(8 * mib);
  const done: string[] = [];
  const stream = async (): Promise<void> => {
    for await (const _ of calls.serverStream(rangeStream, all));
  };
  const large = Object.entries({
    get: calls.unary(range, { key: Buffer.from('k1') }),
    list: reads.range(2),
    stream: stream(),
  });
  const finished = Promise.all(large.map(([name, call]) => call.then(() => done.push(name))));
  await host.until(calls.unary(range, { ...all, keysOnly: true }));
  await host.clock.run(20_000);
  expect(done).toEqual([]);
  other.resize(0);
  await host.until(finished);
  expect(done.sort()).toEqual(['get', 'list', 'stream']);
});

test('a write whose response cannot fit is rejected without an effect', async () => {
  const write = RequestOp.create({ requestPut: PutRequest.create({ key: Buffer.from('a') }) });
  const revision = member.state.store.currentRevision;
  await expect(host.until(calls.unary(txn, { success: [write, read({})] }))).rejects.toMatchObject({
    status: Status.RESOURCE_EXHAUSTED,
    message: expect.stringContaining('the response does not fit'),
  });
  expect(member.state.store.currentRevision).toBe(revision);
});

const tooLarge = { status: Status.RESOURCE_EXHAUSTED, message: expect.stringContaining('the write does not fit') };
const putOf = (key: string, more: Partial<PutRequest> = {}): RequestOp =>
  RequestOp.create({ requestPut: PutRequest.create({ key: Buffer.from(key), ...more }) });

test('a transaction that would copy too many values is rejected before it is proposed', async () => {
  const keys = Array.from({ length: 12 }, (_, i) => `large${i}`);
  await host.until(
    Promise.all(keys.map((key) => calls.unary(put, { key: Buffer.from(key), value: Buffer.alloc(mib) }))),
  );
  const copies = keys.map((key) => putOf(key, { ignoreValue: true }));
  const nested = RequestOp.create({ requestTxn: TxnRequest.create({ failure: copies }) });
  const revision = member.state.store.currentRevision;
  await expect(host.until(calls.unary(txn, { success: [nested] }))).rejects.toMatchObject(tooLarge);
  await host.until(calls.unary(txn, { success: copies.slice(0, 6), failure: copies.slice(6) }));
  expect(member.state.store.currentRevision).toBe(revision + 1);
});

test('a delete of too many keys is rejected before it is proposed, and works in parts', async () => {
  const batch = (first: number) => ({
    success: Array.from({ length: 125 }, (_, i) => putOf(`d${i % 2}/${first + i}`.padEnd(1_000))),
  });
  await host.until(Promise.all(Array.from({ length: 48 }, (_, i) => calls.unary(txn, batch(125 * i)))));
  const between = (key: string, end: string) =>
    DeleteRangeRequest.create({ key: Buffer.from(key), rangeEnd: Buffer.from(end) });
  const halves = [between('d0', 'd1'), between('d1', 'd2')];
  const both = { success: halves.map((requestDeleteRange) => RequestOp.create({ requestDeleteRange })) };
  await expect(host.until(calls.unary(deleteRange, between('d', 'e')))).rejects.toMatchObject(tooLarge);
  await expect(host.until(calls.unary(txn, both))).rejects.toMatchObject(tooLarge);
  const responses = await host.until(Promise.all(halves.map((half) => calls.unary(deleteRange, half))));
  expect(responses.map(({ deleted }) => deleted)).toEqual([63 * 48, 62 * 48]);
});
