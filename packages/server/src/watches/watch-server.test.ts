/** Tests the Watch service on an in-memory store: responses, their order, and backpressure. */
import { MemoryBackendFactory } from '@quorate/backend';
import { noCrashPoints, SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { noLeases, Store, WatchHub } from '@quorate/mvcc';
import {
  EventEventType,
  KvError,
  Status,
  WatchCreateRequest,
  WatchCreateRequestFilterType,
  WatchRequest,
  WatchResponse,
} from '@quorate/proto';
import {
  Account,
  ByteBudget,
  CallMemory,
  type ClientStream,
  Reservation,
  type ServerCall,
  type ServerStream,
} from '@quorate/rpc';
import { crc32c } from '@quorate/wal';
import { beforeEach, describe, expect, test } from 'vitest';
import { memorySizes } from '../common/member-memory.ts';
import { HeaderSource } from '../consensus/response-header.ts';
import { CountingMeter } from '../testing/counting-meter.ts';
import { openAccess } from '../testing/open-access.ts';
import { WatchServer } from './watch-server.ts';

const intervalMs = 1_000;
/** With the gRPC overhead allowance, responses are split at just over 512 KiB. */
const maxRequestBytes = 1;
const revisionBytesMax = 16_000_000;
const storeIdentity = { revision: 1, members: [{ memberId: 8n, incarnation: 9n }], removedCount: 2 };

let clock: ManualClock;
let store: Store;
let hub: WatchHub;
let server: WatchServer;
let meter: CountingMeter;

beforeEach(async () => {
  clock = new ManualClock();
  const backend = await new MemoryBackendFactory().open('db');
  const onFatal = (error: unknown): never => {
    throw error;
  };
  let opened: Store | undefined;
  const common = { clock, logger: silentLogger, meter: silentMeter, onFatal };
  void Store.open({ ...common, backend, crash: noCrashPoints, leases: noLeases, checksum: crc32c }).then((found) => {
    opened = found;
  });
  while (opened === undefined) {
    clock.advance(1);
    await Promise.resolve();
  }
  store = opened;
  hub = new WatchHub({ ...common, revisionBytesMax: () => revisionBytesMax });
  hub.attach(store);
  const headers = new HeaderSource(7n, 8n);
  meter = new CountingMeter();
  server = new WatchServer({
    clock,
    meter,
    random: new SeededRandom(1),
    headers,
    hub,
    access: openAccess,
    live: { storeIdentity },
    maxRequestBytes,
    progressIntervalMs: intervalMs,
  });
});

function put(...pairs: readonly (readonly [key: string, value: string])[]): void {
  const txn = store.write();
  for (const [key, value] of pairs) txn.put(key, Buffer.from(value), 0n);
  txn.end();
}

function remove(key: string): void {
  const txn = store.write();
  txn.deleteRange(key, undefined);
  txn.end();
}

/** The client side of a watch stream. */
class Ends {
  readonly sent: Buffer[] = [];
  isPaused = false;
  takesMore = true;
  failure: unknown;
  #take: (request: WatchRequest) => void = () => {};
  #cancelled: () => void = () => {};
  #drained: () => void = () => {};

  constructor(memory?: CallMemory) {
    const requests: ClientStream<WatchRequest> = {
      onMessage: (fn) => (this.#take = fn),
      onEnd: () => {},
      pause: () => (this.isPaused = true),
      resume: () => (this.isPaused = false),
    };
    const call = { memory, onCancel: (fn: () => void) => (this.#cancelled = fn) } as unknown as ServerCall;
    const stream = {
      sendHeaders: () => {},
      onDrain: (fn: () => void) => (this.#drained = fn),
      sendEncoded: (bytes: Buffer) => {
        this.sent.push(bytes);
        memory?.sent(0);
        return this.takesMore;
      },
      fail: (error: unknown) => (this.failure = error),
    } as unknown as ServerStream<WatchResponse>;
    server.watch(requests, call, stream);
  }

  create(init: Partial<Omit<WatchCreateRequest, 'key' | 'rangeEnd'>> & { key: string; end?: string }): void {
    const { key, end = '', ...rest } = init;
    const bytes = { key: Buffer.from(key, 'latin1'), rangeEnd: Buffer.from(end, 'latin1') };
    this.send({ createRequest: WatchCreateRequest.create({ ...rest, ...bytes }) });
  }

  send(init: Partial<WatchRequest>): void {
    this.#take(WatchRequest.create(init));
  }

  drain(): void {
    this.takesMore = true;
    this.#drained();
    clock.advance(0);
  }

  cancel(): void {
    this.#cancelled();
  }

  /** Returns the responses received so far, one line each, and clears them. */
  lines(): string[] {
    return this.sent.splice(0).map((bytes) => lineOf(WatchResponse.decode(bytes)));
  }
}

function lineOf(response: WatchResponse): string {
  const { header, watchId, created, canceled, compactRevision, cancelReason, fragment, events } = response;
  const words = [`${watchId}@${header!.revision}`];
  if (created) words.push('created');
  if (canceled) words.push('canceled');
  if (compactRevision > 0) words.push(`compacted ${compactRevision}`);
  if (cancelReason !== '') words.push(cancelReason);
  if (fragment) words.push('fragment');
  for (const { type, kv, prevKv } of events) {
    const before = prevKv === undefined ? '' : `<${prevKv.value.toString().slice(0, 5)}`;
    words.push(`${type === EventEventType.DELETE ? '-' : ''}${kv!.key}=${kv!.value.toString().slice(0, 5)}${before}`);
  }
  return words.join(' ');
}

test('sends created, event and canceled responses, each with the current revision', () => {
  const ends = new Ends();
  ends.create({ key: 'a', end: 'c', prevKv: true });
  put(['a', '1'], ['b', '2'], ['c', '3']);
  remove('a');
  ends.send({ cancelRequest: { watchId: 0n } });
  ends.send({ cancelRequest: { watchId: 0n } });
  put(['a', '4']);
  expect(ends.lines()).toEqual(['0@1 created', '0@2 a=1 b=2', '0@3 -a=<1', '0@3 canceled']);
});

test('sends the created response before the first historical event', () => {
  put(['a', '1']);
  const ends = new Ends();
  ends.create({ key: 'a', startRevision: 1 });
  clock.advance(0);
  expect(ends.lines()).toEqual(['0@2 created', '0@2 a=1']);
});

test('treats the empty key as the smallest possible key', () => {
  const ends = new Ends();
  ends.create({ key: '' });
  ends.create({ key: '', end: '\0' });
  put(['\0', '1'], ['a', '2']);
  expect(ends.lines().slice(2)).toEqual(['0@2 \0=1', '1@2 \0=1 a=2']);
});

test('omits the events that a watch filters out', () => {
  const ends = new Ends();
  ends.create({ key: 'a', filters: [WatchCreateRequestFilterType.NOPUT] });
  ends.create({ key: 'a', filters: [WatchCreateRequestFilterType.NODELETE] });
  put(['a', '1']);
  remove('a');
  expect(ends.lines().slice(2)).toEqual(['1@2 a=1', '0@3 -a=']);
});

test('cancels a watch with the compact revision when its next revision is compacted', () => {
  for (const value of ['1', '2', '3']) put(['a', value]);
  store.compact(3);
  const ends = new Ends();
  ends.create({ key: 'a', startRevision: 2 });
  clock.advance(0);
  expect(ends.lines()).toEqual(['0@4 created', '0@0 canceled compacted 3']);
});

test('encodes a response once for all streams that receive it', () => {
  const streams = Array.from({ length: 3 }, () => new Ends());
  for (const ends of streams) ends.create({ key: 'a' });
  put(['a', '1']);
  const [first, ...others] = streams.map((ends) => ends.sent.at(-1));
  for (const other of others) expect(other).toBe(first);
});

test('a rejected watch does not affect its stream, any ID is accepted, and counters return to 0', () => {
  const ends = new Ends();
  ends.create({ key: 'a', watchId: 5n });
  ends.create({ key: 'a', watchId: 5n });
  ends.create({ key: 'a', startRevision: -1 });
  ends.create({ key: 'b', end: 'a' });
  ends.create({ key: 'a' });
  put(['a', '1']);
  const rejected = '-1@1 created canceled';
  const lines = ends.lines();
  expect(lines.filter((line) => line.startsWith(rejected))).toHaveLength(3);
  expect(lines.filter((line) => !line.startsWith(rejected))).toEqual([
    '5@1 created',
    '0@1 created',
    '5@2 a=1',
    '0@2 a=1',
  ]);
  ends.send({ cancelRequest: { watchId: 0n } });
  ends.send({ cancelRequest: { watchId: 5n } });
  expect([hub.watcherCount, hub.streamCount]).toEqual([0, 1]);
  ends.cancel();
  ends.cancel();
  expect([hub.watcherCount, hub.streamCount, hub.slowCount]).toEqual([0, 0, 0]);
});

describe('events over the message size limit', () => {
  const large = ['a', 'b', 'c'].map((key) => [key, key.repeat(300_000)] as const);

  test('fragments oversized responses on request, marking all but the last fragment', () => {
    const ends = new Ends();
    ends.create({ key: 'a', end: 'd', fragment: true });
    ends.create({ key: 'a', end: 'd' });
    put(...large);
    put(['a', '1']);
    expect(ends.lines().slice(2)).toEqual([
      '0@2 fragment a=aaaaa',
      '0@2 fragment b=bbbbb',
      '0@2 c=ccccc',
      '1@2 a=aaaaa b=bbbbb c=ccccc',
      '0@3 a=1',
      '1@3 a=1',
    ]);
  });

  test('sends all fragments of a response despite backpressure, and nothing after them', () => {
    const ends = new Ends();
    ends.create({ key: 'a', end: 'd', fragment: true });
    ends.takesMore = false;
    put(...large);
    put(['a', '1']);
    expect(ends.lines()).toHaveLength(4);
    ends.drain();
    expect(ends.lines()).toEqual(['0@3 a=1']);
  });
});

test('sends progress within two intervals, only to idle watches that requested it', () => {
  const ends = new Ends();
  ends.create({ key: 'a', progressNotify: true });
  ends.create({ key: 'b' });
  ends.lines();
  put(['c', '1']);
  clock.advance(2 * intervalMs);
  expect(ends.lines()).toEqual(['0@2']);
});

test('times control responses and progress notifications separately', () => {
  const ends = new Ends();
  ends.create({ key: 'a', progressNotify: true });
  ends.create({ key: 'b' });
  ends.send({ cancelRequest: { watchId: 1n } });
  put(['a', '1']);
  clock.advance(1.2 * intervalMs);
  const count = (name: string) => meter.value(`etcd_debugging_server_watch_send_loop_${name}_duration_seconds`);
  expect([count('control_stream'), count('progress')]).toEqual([3, 1]);
});

test('sends no progress to a watch that received events during the interval', () => {
  const ends = new Ends();
  ends.create({ key: 'a', progressNotify: true });
  ends.lines();
  put(['a', '1']);
  clock.advance(1.2 * intervalMs);
  expect(ends.lines()).toEqual(['0@2 a=1']);
  clock.advance(1.2 * intervalMs);
  expect(ends.lines()).toEqual(['0@2']);
});

test('sends no progress ahead of pending events, for a future revision, or on a blocked stream', () => {
  for (let i = 0; i < 3; i++) put(['a', '1']);
  const ends = new Ends();
  ends.create({ key: 'a', startRevision: 9, progressNotify: true });
  ends.takesMore = false;
  ends.create({ key: 'a', startRevision: 2, progressNotify: true });
  ends.send({ progressRequest: {} });
  clock.advance(5 * intervalMs);
  expect(ends.lines()).toEqual(['0@4 created', '1@4 created']);
  ends.drain();
  clock.advance(2 * intervalMs);
  expect(ends.lines()).toEqual(['1@4 a=1 a=1 a=1', '1@4']);
});

test('responds to a progress request for the whole stream, after the cancellation of a watch that delayed it', () => {
  const ends = new Ends();
  ends.create({ key: 'a' });
  ends.create({ key: 'a', startRevision: 9 });
  ends.send({ progressRequest: {} });
  expect(ends.lines()).toEqual(['0@1 created', '1@1 created']);
  ends.send({ cancelRequest: { watchId: 1n } });
  expect(ends.lines()).toEqual(['1@1 canceled', '-1@1']);
});

test('pauses both directions for a client that is not reading, then delivers everything', () => {
  const ends = new Ends();
  ends.create({ key: 'a' });
  ends.takesMore = false;
  for (let i = 0; i < 1_000; i++) put(['a', String(i)]);
  clock.advance(intervalMs);
  expect(ends.lines()).toEqual(['0@1 created', '0@2 a=0']);
  expect(ends.isPaused).toBe(true);
  ends.drain();
  clock.advance(intervalMs);
  expect(ends.isPaused).toBe(false);
  const events = ends.lines().flatMap((line) => line.split(' ').slice(1));
  expect(events).toEqual(Array.from({ length: 999 }, (_, i) => `a=${i + 1}`));
});

test('fails all watch streams when the member stops, so that clients fail over', () => {
  const streams = [new Ends(), new Ends()];
  streams[0]!.create({ key: 'a', progressNotify: true });
  server.stop();
  for (const { failure } of streams) expect(failure).toMatchObject(new KvError('stopped'));
  put(['a', '1']);
  clock.advance(5 * intervalMs);
  expect(streams[0]!.lines()).toEqual(['0@1 created']);
  expect([hub.watcherCount, hub.streamCount]).toEqual([0, 0]);
});

test('reports a revision whose events do not fit in memory as compacted, with the reason', () => {
  const ends = new Ends();
  ends.create({ key: 'a' });
  ends.lines();
  put(['a', 'v'.repeat(revisionBytesMax)], ['b', '']);
  clock.advance(0);
  expect(ends.sent.map((bytes) => WatchResponse.decode(bytes))).toMatchObject([
    { canceled: true, compactRevision: 3, events: [], cancelReason: expect.stringContaining('memory limit') },
  ]);
  expect(hub.watcherCount).toBe(0);
});

describe('while the byte budget is used up', () => {
  const large = 'v'.repeat(100_000);

  function setUp(keys: readonly string[]) {
    const sizes = { ...memorySizes(0), responseBytes: 1_000_000, listBytesMax: 1_000_000 };
    const budget = new ByteBudget(clock, sizes);
    const open = (): Account => new Account(budget, false, () => {});
    const other = new Reservation(open().responses);
    other.resize(1_000_000);
    const streams = keys.map((key) => {
      const ends = new Ends(new CallMemory(open(), false));
      ends.create({ key });
      ends.lines();
      return ends;
    });
    return { budget, other, streams };
  }

  test('large events wait in shared memory, small ones pass, and none is lost', () => {
    const { budget, other, streams } = setUp(['a', 'a', 'b']);
    put(['a', large]);
    put(['a', 'next'], ['b', 'small']);
    clock.advance(0);
    expect(streams.map((ends) => ends.lines())).toEqual([[], [], ['0@3 b=small']]);
    expect(Math.round((budget.totalBytes - other.bytes) / large.length)).toBe(1);
    other.resize(0);
    clock.advance(0);
    const both = ['0@2 a=vvvvv', '0@3 a=next'];
    expect(streams.map((ends) => ends.lines())).toEqual([both, both, []]);
    expect([budget.totalBytes, streams[0]!.isPaused]).toEqual([0, false]);
  });

  test('a stream waits for as long as it takes, and fails as unavailable only at the hard limit', () => {
    const { budget, other, streams } = setUp(['a', 'b']);
    put(['a', large], ['b', large.repeat(1.2)]);
    clock.advance(60_000);
    expect(streams.map(({ failure }) => failure)).toEqual([undefined, undefined]);
    other.resize(0);
    clock.advance(0);
    expect(streams.map((ends) => ends.lines())).toEqual([['0@2 a=vvvvv'], ['0@2 b=vvvvv']]);

    other.resize(1_950_000);
    put(['a', large]);
    expect(streams.map(({ failure }) => failure)).toMatchObject([{ status: Status.UNAVAILABLE }, undefined]);
    expect([budget.totalBytes, hub.watcherCount]).toEqual([other.bytes, 1]);
  });
});

test('sends the identity of the store only to a client that requests it', () => {
  const ends = new Ends();
  ends.create({ key: 'a' });
  ends.create({ key: 'a', wantsIdentity: true });
  const header = { clusterId: 7n, memberId: 8n, revision: 1, raftTerm: 0 };
  expect(ends.sent.map((bytes) => WatchResponse.decode(bytes))).toEqual([
    WatchResponse.create({ header, watchId: 0n, created: true }),
    WatchResponse.create({ header, watchId: 1n, created: true, storeIdentity }),
  ]);
});
