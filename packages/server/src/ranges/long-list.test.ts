/**
 * Large ranges read by a worker must be byte-identical to those read on the store's thread, despite
 * concurrent writes, commits, compactions or corruption. These tests simulate the worker with a
 * later turn of the same thread.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Backend, buckets, lmdbBackendFactory, type PinnedRows, rowFinder } from '@quorate/backend';
import { type Clock, CorruptionError, noCrashPoints, SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import { noLeases, type RowList, RowListEncoder, rowKey, Store, type WantedRows } from '@quorate/mvcc';
import { KvError, RangeRequest, RangeRequestSortOrder, RangeRequestSortTarget, RangeResponse } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
import { crc32c } from '@quorate/wal';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { HeaderSource } from '../consensus/response-header.ts';
import type { ListThreads } from '../runtime.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { RangeServer } from './range-server.ts';
import type { ReadCall } from './sliced-read.ts';

const clock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => 0,
  after: (delayMs, fn) => {
    const timer = setTimeout(fn, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (fn) => void setImmediate(fn),
};
const keyCount = 2_500;

/** A fake worker that reads on a later turn, after calling `before`. */
class LaterThreads implements ListThreads {
  rowsRead = 0;
  rowsMissing = 0;
  isReady = true;
  fails = false;
  before: () => void | Promise<void> = () => {};
  readonly #encoder = new RowListEncoder(crc32c);

  areReady(): boolean {
    return this.isReady;
  }

  read(wanted: WantedRows, lend: () => PinnedRows | undefined, done: (list: RowList | undefined) => void): void {
    setImmediate(async () => {
      await this.before();
      const file = lend();
      const list = file === undefined || this.fails ? undefined : this.#read(wanted, file);
      file?.close();
      done(list);
    });
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #read(wanted: WantedRows, { source }: PinnedRows): RowList {
    const rows = rowFinder(source);
    rows.refresh();
    const list = this.#encoder.encode(rows, wanted);
    this.rowsRead += wanted.revisions.length / 2;
    this.rowsMissing += list.missing.length / 2;
    return list;
  }
}

let directory: string;
let backend: Backend;
let store: Store;
let live: Store | undefined;
let threads: LaterThreads;
let beside: RangeServer;
let alone: RangeServer;
/** While the process reads from disk, even rows that were read before go to the worker. */
let readsDisk: boolean;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'quorate-lists-'));
  const common = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  backend = await lmdbBackendFactory({ directory, ...common }).open('db');
  let diskReads = 0;
  readsDisk = true;
  vi.spyOn(backend, 'diskReads', 'get').mockImplementation(() => (readsDisk ? ++diskReads : diskReads));
  const onFatal = (error: unknown): never => {
    throw error;
  };
  store = await Store.open({ ...common, backend, leases: noLeases, checksum: crc32c, onFatal });
  live = store;
  threads = new LaterThreads();
  const state = (): StateMachine => {
    if (live === undefined) throw new KvError('stopped');
    return { store: live } as StateMachine;
  };
  const options = { clock, headers: new HeaderSource(7n, 8n), state, expensive: { record: () => {} } };
  beside = new RangeServer({ ...options, listThreads: threads });
  alone = new RangeServer(options);
});

afterEach(async () => {
  store.close();
  await backend.close();
  await rm(directory, { recursive: true, force: true });
});

const keyOf = (i: number): string => `key/${String(i).padStart(6, '0')}`;

function put(i: number, sizeBytes: number, count = 1): void {
  const txn = store.write();
  for (let j = 0; j < count; j++) txn.put(keyOf(i + j), Buffer.alloc(sizeBytes, i + j), 0n);
  txn.end();
}

async function fill(sizeBytes: number): Promise<void> {
  for (let i = 0; i < keyCount; i += 50) put(i, sizeBytes, 50);
  await backend.commit().done;
}

const all = { key: Buffer.from('key/'), rangeEnd: Buffer.from('key0') } as const;

/** Resolves with the encoded response or the error. */
function send(server: RangeServer, more: Partial<RangeRequest>, call?: ReadCall): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const reply = {
      encoded: resolve,
      pieces: (pieces: readonly Buffer[]) => resolve(Buffer.concat(pieces)),
      fail: reject,
    } as unknown as Reply<RangeResponse>;
    server.range(RangeRequest.create({ ...all, ...more }), reply, call);
  });
}

test.skipIf(process.platform === 'win32').each([
  ['not for small rows', 300, false, false],
  ['for large rows', 9_000, false, true],
  ['while the process reads from disk', 300, true, true],
])('a repeated list uses a worker %s', async (_name, sizeBytes, isCold, usesWorker) => {
  readsDisk = isCold;
  put(0, sizeBytes, 600);
  await backend.commit().done;
  const first = await send(beside, {});
  expect(threads.rowsRead).toBe(600);
  expect((await send(beside, {})).equals(first)).toBe(true);
  expect(threads.rowsRead).toBe(usesWorker ? 1_200 : 600);
});

test('returns identical responses under concurrent writes for all request types', async () => {
  const random = new SeededRandom(20);
  const any = (below: number): number => random.below(below);
  await fill(5_000);
  threads.before = async () => {
    for (let i = 0; i < 100; i++) put(any(keyCount), any(3) === 0 ? any(9_000) : any(300));
    if (any(2) === 0) await backend.commit().done;
  };
  const first = store.currentRevision;
  for (let i = 0; i < 60; i++) {
    const [from, to] = [any(keyCount), any(keyCount)].sort((a, b) => a - b);
    const request = {
      key: Buffer.from(keyOf(from!)),
      rangeEnd: any(4) === 0 ? Buffer.of(0) : Buffer.from(keyOf(to!)),
      limit: any(3) === 0 ? any(keyCount) : 0,
      revision: any(2) === 0 ? first + any(store.currentRevision - first + 1) : 0,
      keysOnly: any(4) === 0,
      countOnly: any(10) === 0,
      sortOrder: [RangeRequestSortOrder.NONE, RangeRequestSortOrder.ASCEND, RangeRequestSortOrder.DESCEND][any(3)]!,
      sortTarget: any(5) === 0 ? RangeRequestSortTarget.VALUE : RangeRequestSortTarget.KEY,
      minModRevision: any(6) === 0 ? first - 5 : 0,
    };
    // Both reads start in this turn, at the same revision.
    const [one, other] = await Promise.all([send(beside, request), send(alone, request)]);
    expect(one.equals(other), JSON.stringify(request)).toBe(true);
  }
  expect(threads.rowsRead).toBeGreaterThan(20_000);
  expect(threads.rowsMissing).toBeGreaterThan(20);
  expect(threads.rowsMissing).toBeLessThan(threads.rowsRead / 2);
});

test.each([false, true])('later reads do not overwrite a response (keysOnly: %s)', async (keysOnly) => {
  put(0, 0);
  put(1, 300, 3);
  await backend.commit().done;
  const response = await send(alone, { limit: 2, keysOnly });
  await send(alone, { key: Buffer.from(keyOf(2)) });
  expect(RangeResponse.decode(response).kvs.map(({ key, value }) => [String(key), value])).toEqual([
    [keyOf(0), Buffer.alloc(0)],
    [keyOf(1), Buffer.alloc(keysOnly ? 0 : 300, 1)],
  ]);
});

test('reads on the main thread if the range is small or no worker is ready', async () => {
  await fill(5_000);
  await send(beside, { limit: 20 });
  expect(threads.rowsRead).toBe(0);
  threads.isReady = false;
  const response = await send(beside, {});
  expect(threads.rowsRead).toBe(0);
  threads.isReady = true;
  threads.fails = true;
  expect((await send(beside, {})).equals(response)).toBe(true);
});

test.each(['current', 'explicit'])('a range at the %s revision is unaffected by compactions', async (kind) => {
  await fill(5_000);
  const revision = store.currentRevision;
  const expected = await send(alone, {});
  const compactions: Promise<void>[] = [];
  threads.before = async () => {
    for (let i = 0; i < keyCount; i += 50) put(i, 100, 50);
    compactions.push(store.compact(store.currentRevision).done);
    await backend.commit().done;
  };
  expect((await send(beside, kind === 'current' ? {} : { revision })).equals(expected)).toBe(true);
  await Promise.all(compactions);
  expect(store.historyCount).toBe(0);
  await expect(send(beside, { revision })).rejects.toMatchObject({ code: 'compacted' });
});

test('does not read a range that was canceled while queued', async () => {
  await fill(5_000);
  const call = { cancelled: false };
  threads.before = () => {
    call.cancelled = true;
  };
  await expect(send(beside, {}, call)).rejects.toMatchObject({ code: 'requestCanceled' });
  expect(threads.rowsRead).toBe(0);
});

test('is unaffected by a concurrent defragmentation', async () => {
  await fill(8_000);
  const expected = await send(alone, {});
  let runs = 0;
  threads.before = async () => {
    if (runs++ === 1) await backend.defragment(clock);
  };
  expect((await send(beside, {})).equals(expected)).toBe(true);
  expect(runs).toBeGreaterThan(2);
});

test('fails the read if the state machine is replaced or closed', async () => {
  await fill(5_000);
  threads.before = () => {
    live = { ...store } as Store;
  };
  await expect(send(beside, {})).rejects.toMatchObject({ code: 'leaderChanged' });
  live = store;
  threads.before = () => {
    live = undefined;
  };
  await expect(send(beside, {})).rejects.toMatchObject({ code: 'stopped' });
});

test('detects a corrupt row before serving it', async () => {
  await fill(5_000);
  const corrupted = Buffer.from(backend.get(buckets.key, rowKey(10, 7, false))!);
  corrupted[1_000]! ^= 1;
  backend.put(buckets.key, rowKey(10, 7, false), corrupted);
  await backend.commit().done;
  for (const server of [beside, alone]) {
    for (const keysOnly of [false, true]) await expect(send(server, { keysOnly })).rejects.toThrow(CorruptionError);
  }
});
