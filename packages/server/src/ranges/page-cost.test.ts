/** The work for a page must not grow with the range around it. It is counted in index and row reads. */
import { type Backend, MemoryBackendFactory } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { boundedPageHeader } from '@quorate/client/internal';
import { noLeases, Store } from '@quorate/mvcc';
import { RangeRequest, RangeRequestSortOrder, RangeResponse } from '@quorate/proto';
import { crc32c } from '@quorate/wal';
import { afterEach, beforeAll, expect, test, vi } from 'vitest';
import { HeaderSource } from '../consensus/response-header.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { RangeServer } from './range-server.ts';
import type { ReadCall } from './sliced-read.ts';

// The package does not export the nodes of its index.
const { Leaf } = await vi.importActual<{ Leaf: { prototype: { valueAt(index: number): number } } }>(
  '../../../mvcc/src/index/btree-node.ts',
);
const sizes = [20_000, 200_000] as const;
const pageKeys = 1_000;
const clock = new ManualClock();
let backend: Backend;
let server: RangeServer;
let oldRevision: number;

const keyOf = (size: number, i: number): string => `${size}/${String(i).padStart(6, '0')}`;

beforeAll(async () => {
  backend = await new MemoryBackendFactory().open('db');
  const tools = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const onFatal = (error: unknown): never => {
    throw error;
  };
  const store = await clock.settle(Store.open({ ...tools, backend, leases: noLeases, checksum: crc32c, onFatal }));
  const value = Buffer.from('value');
  const fill = store.write();
  for (const size of sizes) for (let i = 0; i < size; i++) fill.put(keyOf(size, i), value, 0n);
  fill.end();
  oldRevision = store.currentRevision;
  const update = store.write();
  for (const size of sizes) update.put(keyOf(size, size / 2), value, 0n);
  update.end();
  const state = (): StateMachine => ({ store }) as StateMachine;
  server = new RangeServer({ clock, headers: new HeaderSource(7n, 8n), state, expensive: { record: () => {} } });
});

afterEach(() => {
  vi.restoreAllMocks();
});

function read(request: RangeRequest, call?: ReadCall): Promise<RangeResponse> {
  return new Promise((ok, fail) => {
    const encoded = (bytes: Buffer): void => ok(RangeResponse.decode(bytes));
    server.range(request, { ok, fail, encoded, pieces: (pieces) => encoded(Buffer.concat(pieces)) }, call);
  });
}

const both = [false, true];
const cases = both.flatMap((reverse) =>
  both.flatMap((keysOnly) => both.map((isOld) => ({ reverse, keysOnly, isOld }))),
);

test.each(cases)('a page costs the same among 20,000 and 200,000 keys: %j', async ({ reverse, keysOnly, isOld }) => {
  const indexReads = vi.spyOn(Leaf.prototype, 'valueAt');
  const rowReads = vi.spyOn(backend, 'get');
  for (const size of sizes) {
    vi.clearAllMocks();
    const request = RangeRequest.create({
      key: Buffer.from(`${size}/`),
      rangeEnd: Buffer.from(`${size}/~`),
      limit: pageKeys,
      sortOrder: reverse ? RangeRequestSortOrder.DESCEND : RangeRequestSortOrder.NONE,
      keysOnly,
      revision: isOld ? oldRevision : 0,
    });
    const { kvs, count, more } = await clock.settle(read(request));
    const keys = Array.from({ length: pageKeys }, (_, i) => keyOf(size, reverse ? size - 1 - i : i));
    expect(kvs.map(({ key, value }) => `${key}=${value}`)).toEqual(
      keys.map((key) => `${key}=${keysOnly ? '' : 'value'}`),
    );
    expect([count, more]).toEqual([size, true]);
    expect(rowReads.mock.calls.length).toBe(pageKeys);
    // The count also visits the leaves at both ends of the range, and the one that has changed.
    expect(indexReads.mock.calls.length).toBeGreaterThanOrEqual(pageKeys);
    expect(indexReads.mock.calls.length).toBeLessThan(1.3 * pageKeys);
  }
});

const marked = { metadata: new Map([[boundedPageHeader, 'true']]) } as unknown as ReadCall;

test.each(cases.filter(({ keysOnly }) => keysOnly))('a marked page of keys reads no rows: %j', async (one) => {
  const rowReads = vi.spyOn(backend, 'get');
  for (const limit of [1, pageKeys, 0]) {
    const request = RangeRequest.create({
      key: Buffer.from(keyOf(20_000, 9_000)),
      rangeEnd: Buffer.from(keyOf(20_000, 10_500)),
      limit,
      sortOrder: one.reverse ? RangeRequestSortOrder.DESCEND : RangeRequestSortOrder.NONE,
      keysOnly: true,
      revision: one.isOld ? oldRevision : 0,
    });
    const fromRows = await clock.settle(read(request));
    expect(rowReads).toHaveBeenCalledTimes(limit || 1_500);
    rowReads.mockClear();
    expect(await clock.settle(read(request, marked))).toEqual(fromRows);
    expect(rowReads).not.toHaveBeenCalled();
  }
});

test('a page of keys without a limit does not end early', async () => {
  const range = { key: Buffer.from('200000/'), rangeEnd: Buffer.from('200000/~') };
  const { kvs, more } = await clock.settle(read(RangeRequest.create({ ...range, keysOnly: true }), marked));
  expect([kvs.length, more]).toEqual([200_000, false]);
});
