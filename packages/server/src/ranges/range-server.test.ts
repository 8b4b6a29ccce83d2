/**
 * Tests large ranges on an in-memory store: the rows read per event loop turn, and the responses.
 */
import { MemoryBackendFactory } from '@quorate/backend';
import { type Clock, noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { noLeases, type PinnedRead, type ReadTxn, Store } from '@quorate/mvcc';
import {
  RangeRequest,
  RangeRequestSortTarget,
  RangeResponse,
  RangeStreamResponse,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import type { Reply, ServerCall, ServerStream } from '@quorate/rpc';
import { crc32c } from '@quorate/wal';
import { beforeAll, beforeEach, expect, test } from 'vitest';
import { HeaderSource } from '../consensus/response-header.ts';
import type { StateMachine } from '../state/state-machine.ts';
import type { ReadCost } from './expensive-reads.ts';
import { RangeServer } from './range-server.ts';
import { assertStreamable } from './range-stream.ts';

const keyCount = 5_000;
const rowsPerTurnMax = 1_000;
const all = { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) } as const;

const call = { cancelled: false, onCancel: () => {} } as unknown as ServerCall;

let store: Store;
let soon: (() => void)[];
/** Rows read in each turn so far; the last is the current one. */
let rowsRead: number[];
let server: RangeServer;
let responded: ReadCost[];

const clock: Clock = {
  // Transaction slices are time-based. On this clock, 1,000 rows take 4 ms.
  nowMs: () => rowsRead.reduce((sum, rows) => sum + rows) / 250,
  wallMs: () => 0,
  after: () => ({ cancel: () => {} }),
  soon: (fn) => {
    soon.push(fn);
  },
};

function turn(): boolean {
  const due = soon;
  soon = [];
  rowsRead.push(0);
  for (const fn of due) fn();
  return due.length > 0;
}

/** Wraps a view to count the rows that it reads. */
function counting(view: ReadTxn): ReadTxn {
  return {
    revision: view.revision,
    get compactRevision() {
      return view.compactRevision;
    },
    range: (key, end, options) => {
      const result = view.range(key, end, options);
      rowsRead[rowsRead.length - 1]! += result.rows.length;
      return result;
    },
    versions: (key, end, options) => view.versions(key, end, options),
    recordOf: (id, revision) => {
      rowsRead[rowsRead.length - 1]! += 1;
      return view.recordOf(id, revision);
    },
    countInSteps: (key, end, revision, keysMax) => view.countInSteps(key, end, revision, keysMax),
    rangeByCreation: () => undefined,
    versionOf: (key) => view.versionOf(key),
    sizes: (key, end, visit, revision) => view.sizes(key, end, visit, revision),
  };
}

function pin(): Omit<PinnedRead, 'recordsAt'> {
  const view = store.pin();
  const borrowRecordsAt: PinnedRead['borrowRecordsAt'] = (rows, visit) => {
    rowsRead[rowsRead.length - 1]! += rows.ids.length;
    view.borrowRecordsAt(rows, visit);
  };
  return Object.assign(counting(view), {
    borrowRecordsAt,
    areInMemory: view.areInMemory.bind(view),
    noteRead: view.noteRead.bind(view),
    locate: view.locate.bind(view),
    release: () => view.release(),
  });
}

beforeAll(async () => {
  soon = [];
  rowsRead = [0];
  const backend = await new MemoryBackendFactory().open('db');
  const onFatal = (error: unknown): never => {
    throw error;
  };
  const common = { clock, logger: silentLogger, meter: silentMeter, onFatal };
  let opened: Store | undefined;
  void Store.open({ ...common, backend, crash: noCrashPoints, leases: noLeases, checksum: crc32c }).then((found) => {
    opened = found;
  });
  while (opened === undefined) {
    turn();
    await Promise.resolve();
  }
  store = opened;
  const txn = store.write();
  for (let i = 0; i < keyCount; i++)
    txn.put(`key/${String(i).padStart(6, '0')}`, Buffer.from(String((i * 7) % 11)), 0n);
  txn.end();
});

beforeEach(() => {
  soon = [];
  rowsRead = [0];
  const state = { store: { read: () => counting(store.read()), pin } } as unknown as StateMachine;
  responded = [];
  const expensive = { record: (cost: ReadCost) => void responded.push(cost) };
  server = new RangeServer({ clock, headers: new HeaderSource(7n, 8n), state: () => state, expensive });
});

/** Starts a request and returns the object that will hold its response. */
function send(more: Partial<RangeRequest>): { bytes: Buffer | undefined } {
  const response: { bytes: Buffer | undefined } = { bytes: undefined };
  const reply = {
    encoded: (bytes: Buffer) => {
      response.bytes = bytes;
    },
    pieces: (pieces: readonly Buffer[]) => {
      for (const piece of pieces) expect(piece.length).toBeLessThan(512 * 1024);
      response.bytes = Buffer.concat(pieces);
    },
    fail: (error: unknown) => {
      throw error;
    },
  } as unknown as Reply<RangeResponse>;
  server.range(RangeRequest.create({ ...all, ...more }), reply, { peer: '10.0.0.9:5123' });
  return response;
}

test.each([
  ['in key order', {}],
  ['sorted by value', { sortTarget: RangeRequestSortTarget.VALUE, sortOrder: 2 }],
  ['filtered', { minModRevision: 1, maxModRevision: 2 }],
])('%s, reads at most one slice per turn and returns every key once', (_name, more) => {
  const response = send(more);
  while (turn());
  const { kvs, count } = RangeResponse.decode(response.bytes!);
  expect(responded).toMatchObject([{ client: '10.0.0.9:5123', keys: keyCount }]);
  expect(Math.abs(responded[0]!.bytes - response.bytes!.length)).toBeLessThan(100);
  expect(count).toBe(keyCount);
  expect(new Set(kvs.map((kv) => kv.key.toString())).size).toBe(keyCount);
  expect(kvs).toHaveLength(keyCount);
  expect(Math.max(...rowsRead)).toBeLessThanOrEqual(rowsPerTurnMax);
  expect(rowsRead.filter((rows) => rows > 0).length).toBeGreaterThanOrEqual(keyCount / rowsPerTurnMax);
});

test('a multi-range transaction reads at most two slices per turn, all at one revision', () => {
  let response: TxnResponse | undefined;
  const reply = { encoded: (bytes: Buffer) => (response = TxnResponse.decode(bytes)) } as unknown as Reply<TxnResponse>;
  const requestRange = RangeRequest.create(all);
  const request = TxnRequest.create({ success: [1, 2, 3].map(() => RequestOp.create({ requestRange })) });
  server.txn(request, reply);
  expect(response).toBeUndefined();
  while (turn());
  expect(response!.responses.map(({ responseRange }) => responseRange!.kvs.length)).toEqual(
    [1, 2, 3].map(() => keyCount),
  );
  expect(Math.max(...rowsRead)).toBeLessThanOrEqual(2 * rowsPerTurnMax);
});

test('ten concurrent large ranges read no more per turn than one', () => {
  const responses = Array.from({ length: 10 }, () => send({}));
  // Each range reads its first slice on arrival, so that small ranges never wait for large ones.
  rowsRead = [0];
  while (turn());
  expect(Math.max(...rowsRead)).toBeLessThanOrEqual(rowsPerTurnMax);
  for (const { bytes } of responses) expect(RangeResponse.decode(bytes!).kvs).toHaveLength(keyCount);
});

test('a stream pauses until the client has consumed what was sent', () => {
  const sent: Buffer[] = [];
  let drained: () => void = () => {};
  let isEnded = false;
  let takesMore = true;
  const stream = {
    onDrain: (fn: () => void) => (drained = fn),
    sendEncoded: (bytes: Buffer) => {
      sent.push(bytes);
      return takesMore;
    },
    end: () => (isEnded = true),
    fail: (error: unknown) => {
      throw error;
    },
  } as unknown as ServerStream<RangeStreamResponse>;
  takesMore = false;
  server.stream(RangeRequest.create(all), call, stream);
  while (turn());
  expect(sent).toHaveLength(1);
  expect(rowsRead.reduce((sum, rows) => sum + rows)).toBeLessThanOrEqual(rowsPerTurnMax);
  expect(RangeStreamResponse.decode(sent[0]!).rangeResponse!.kvs).toHaveLength(10);
  drained();
  while (turn());
  expect(sent).toHaveLength(2);
  takesMore = true;
  drained();
  while (turn());
  expect(isEnded).toBe(true);
  const keys = sent.flatMap((bytes) => RangeStreamResponse.decode(bytes).rangeResponse!.kvs.map((kv) => `${kv.key}`));
  expect(keys).toHaveLength(keyCount);
  expect(keys).toEqual([...keys].sort());
  expect(Math.max(...rowsRead)).toBeLessThanOrEqual(rowsPerTurnMax);
});

test.each([
  ['sorted by key in descending order', { sortOrder: 2 }, 'RangeStream does not support custom sort orders'],
  [
    'sorted by value in ascending order',
    { sortOrder: 1, sortTarget: RangeRequestSortTarget.VALUE },
    'RangeStream does not support custom sort orders',
  ],
  ['with a revision filter', { minModRevision: 1 }, 'RangeStream does not support revision filters'],
])('rejects a stream %s, as etcd does', (_name, more, rejection) => {
  expect(() => assertStreamable(RangeRequest.create({ ...all, ...more }))).toThrow(rejection);
});

test.each([
  ['without a sort order', {}],
  ['sorted by key in ascending order', { sortOrder: 1 }],
  ['with a sort target but no order', { sortTarget: RangeRequestSortTarget.VALUE }],
  ['with a limit', { limit: 300 }],
  ['with countOnly', { countOnly: true }],
])('a stream %s matches the range response, with header, count and more in the last message', (_name, more) => {
  const sent: RangeResponse[] = [];
  const stream = {
    onDrain: () => {},
    sendEncoded: (bytes: Buffer) => sent.push(RangeStreamResponse.decode(bytes).rangeResponse!) > 0,
    end: () => {},
  } as unknown as ServerStream<RangeStreamResponse>;
  const request = RangeRequest.create({ ...all, ...more });
  assertStreamable(request);
  server.stream(request, call, stream);
  while (turn());
  const response = send(more);
  while (turn());
  const last = sent.pop()!;
  for (const { header, count, more: hasMore } of sent) expect([header, count, hasMore]).toEqual([undefined, 0, false]);
  const kvs = [...sent, last].flatMap((part) => part.kvs);
  expect({ ...last, kvs }).toEqual(RangeResponse.decode(response.bytes!));
});
