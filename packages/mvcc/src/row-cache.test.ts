import { buckets } from '@quorate/backend';
import { CorruptionError, finishSteps, silentMeter } from '@quorate/base';
import { encodeRangePiece } from '@quorate/proto';
import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import { rowKey } from './revision.ts';
import { RowCache } from './row-cache.ts';
import { decode, Fixture } from './testing/fixture.ts';

const mebibyte = 1024 * 1024;
const limits = { keysMax: 100, sizeBytesMax: mebibyte };

function cacheOf(capacityBytes: number): RowCache {
  return new RowCache({ capacityBytes, meter: silentMeter, isCurrent: () => true });
}

/** Reads the keys from `a` to `z` as a plain list does, which is the only read that uses the cache. */
function list({ store }: Fixture, at: number = store.currentRevision): string[] {
  const view = store.pin();
  const rows = view.locate({ key: 'a', end: 'z', at, limit: 0, descending: false }, limits);
  const records: Buffer[] = [];
  view.borrowRecordsAt(rows, (record) => records.push(Buffer.from(record)));
  view.release();
  return decode(records).map(({ key, value }) => `${key}=${value}`);
}

describe('the ring', () => {
  test("returns a version's own record or nothing, within its capacity, however ids and chunks are reused", () => {
    const row = fc.record({ id: fc.nat(40), sub: fc.nat(1), sizeBytes: fc.nat(150), isCurrent: fc.boolean() });
    const rowsOf = fc.array(row, { minLength: 100, maxLength: 200 });
    fc.assert(
      fc.property(fc.integer({ min: 1_024, max: 8_000 }), rowsOf, (capacityBytes, rows) => {
        let newest = 0;
        const cache = new RowCache({ capacityBytes, meter: silentMeter, isCurrent: () => rows[newest]!.isCurrent });
        const recordOf = (main: number): Buffer => Buffer.alloc(rows[main]!.sizeBytes, `${main},`);
        for (const [main, { id, sub, sizeBytes }] of rows.entries()) {
          newest = main;
          cache.add(id, main, sub, recordOf(main));
          if (sizeBytes <= 112) expect(cache.get(id, main, sub)).toEqual(recordOf(main));
          expect(cache.get(id, main, 1 - sub)).toBeUndefined();
        }
        expect(cache.sizeBytes).toBeLessThanOrEqual(capacityBytes);
        return rows.every(({ id, sub }, main) => cache.get(id, main, sub)?.equals(recordOf(main)) !== false);
      }),
      { numRuns: 30 },
    );
  });

  test('does not take a value for the entry that it has overwritten', () => {
    const cache = cacheOf(1_024);
    cache.add(0, 1, 0, Buffer.alloc(8));
    cache.add(1, 2, 0, Buffer.from('real'));
    // At the former offset of the second entry, this value has the same head.
    const imitation = Buffer.alloc(100, 'fake');
    imitation.writeDoubleLE(2, 8);
    imitation.writeUInt32LE(0, 16);
    imitation.writeUInt32LE(4, 20);
    for (let main = 3; main < 30; main++) cache.add(2, main, 0, imitation);
    expect(cache.get(1, 2, 0)).toBeUndefined();
  });

  test('allocates memory only as it fills, and keeps its entries while it grows', () => {
    const cache = cacheOf(8 * mebibyte);
    const record = Buffer.alloc(1_000);
    const sizes = [cache.sizeBytes];
    const ids = Array.from({ length: 7_000 }, (_, id) => id);
    for (const id of ids) {
      cache.add(id, id + 1, 0, record);
      if (id === 0) sizes.push(cache.sizeBytes);
    }
    expect(ids.filter((id) => cache.get(id, id + 1, 0) === undefined)).toEqual([]);
    for (const id of ids) cache.add(id, id + 10_000, 0, record);
    expect([...sizes, cache.sizeBytes]).toEqual([0, 320 * 1024, 8 * mebibyte]);
  });

  test('stops growing for keys that are listed as they change, alongside others that do not', () => {
    const [staticCount, changingCount] = [3_000, 500];
    const versions = new Map<number, number>();
    const isCurrent = (record: Buffer): boolean => versions.get(record.readUInt32LE(0)) === record.readUInt32LE(4);
    const cache = new RowCache({ capacityBytes: 64 * mebibyte, meter: silentMeter, isCurrent });
    const record = Buffer.alloc(1_000);
    const listNewVersions = (first: number, count: number, main: number): void => {
      const keys = Array.from({ length: count }, (_, i) => first + i);
      for (const key of keys) versions.set(key, main);
      for (const key of keys) {
        record.writeUInt32LE(key, 0);
        record.writeUInt32LE(main, 4);
        cache.add(key, main, key, record);
      }
    };
    listNewVersions(0, staticCount, 1);
    for (let main = 2; main < 100; main++) listNewVersions(staticCount, changingCount, main);
    expect(cache.sizeBytes).toBeLessThanOrEqual(7 * mebibyte);
    expect([0, staticCount - 1].map((key) => cache.get(key, 1, key)?.readUInt32LE(0))).toEqual([0, staticCount - 1]);
  });

  test("admits every one of a worker's lists until it is full, and then every eighth", () => {
    const cache = cacheOf(1_024);
    const admitted = (): number => Array.from({ length: 16 }).filter(() => cache.admitsList(1)).length;
    expect(admitted()).toBe(16);
    for (let id = 0; id < 20; id++) cache.add(id, id + 1, 0, Buffer.alloc(100));
    expect(admitted()).toBe(2);
  });

  test('skips a record above 8 KiB', () => {
    const cache = cacheOf(8 * mebibyte);
    for (const id of [0, 1]) cache.add(id, id + 1, 0, Buffer.alloc(8_192 + id));
    expect([0, 1].map((id) => cache.get(id, id + 1, 0)?.length)).toEqual([8_192, undefined]);
  });
});

describe('a store with a row cache', () => {
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];

  test('reads the same as one without, at any revision, across deletes and compactions', async () => {
    const step = fc.record({
      kind: fc.constantFrom('put', 'put', 'put', 'delete', 'compact'),
      key: fc.constantFrom(...keys),
      age: fc.nat(5),
    });
    const property = fc.asyncProperty(fc.array(step, { minLength: 60, maxLength: 100 }), async (steps) => {
      const fixtures = [await Fixture.open({ rowCacheBytes: 1_024 }), await Fixture.open()];
      for (const [i, { kind, key, age }] of steps.entries()) {
        const results: string[][] = [];
        for (const fixture of fixtures) {
          const { store, clock } = fixture;
          if (kind === 'put') fixture.put(key, `value ${i}`);
          else if (kind === 'delete') fixture.delete(key);
          else if (store.currentRevision > store.compactRevision)
            await clock.settle(store.compact(store.currentRevision).done);
          results.push(list(fixture, Math.max(store.currentRevision - age, store.compactRevision, 1)));
        }
        expect(results[0]).toEqual(results[1]);
      }
    });
    await fc.assert(property, { numRuns: 15 });
  });

  test('lists a row from the backend once', async () => {
    const fixture = await Fixture.open({ rowCacheBytes: 1_024 });
    fixture.put('a', 'value');
    const get = vi.spyOn(fixture.backend, 'get');
    expect([list(fixture), list(fixture)]).toEqual([['a=value'], ['a=value']]);
    expect(get).toHaveBeenCalledOnce();
  });

  test('takes no memory for writes, and one chunk for a few keys that are listed as they change', async () => {
    const fixture = await Fixture.open({ rowCacheBytes: 64 * mebibyte });
    const value = 'x'.repeat(1_000);
    fixture.put('a', value);
    const txn = fixture.store.write();
    expect(txn.range('a', undefined).count).toBe(1);
    txn.end();
    expect(fixture.store.rowCacheSizeBytes).toBe(0);
    for (let i = 0; i < 2_000; i++) {
      fixture.put(keys[i % keys.length]!, value);
      list(fixture);
    }
    expect(fixture.store.rowCacheSizeBytes).toBe(320 * 1024);
  });

  test('releases the cache when it closes, and a read that was in progress still gets its rows', async () => {
    const fixture = await Fixture.open({ rowCacheBytes: 64 * mebibyte });
    const { store } = fixture;
    for (const key of ['a', 'b']) fixture.put(key, `value ${key}`);
    list(fixture);
    const view = store.pin();
    const rows = view.locate({ key: 'a', end: 'z', at: view.revision, limit: 0, descending: false }, limits);
    expect([store.rowCacheSizeBytes, view.areCached(rows)]).toEqual([320 * 1024, true]);
    store.close();
    expect([store.rowCacheSizeBytes, view.areCached(rows)]).toEqual([0, false]);
    const records: Buffer[] = [];
    view.borrowRecordsAt(rows, (record) => records.push(Buffer.from(record)));
    expect(decode(records).map(({ value }) => String(value))).toEqual(['value a', 'value b']);
  });

  test('still finds a cached row that has become corrupt, in a get, a hash and a scrub', async () => {
    const fixture = await Fixture.open({ rowCacheBytes: 1_024 });
    const key = rowKey(fixture.put('a', 'value'), 0, false);
    expect(list(fixture)).toEqual(['a=value']);
    const row = Buffer.from(fixture.backend.get(buckets.key, key)!);
    row[row.length - 1]! ^= 1;
    fixture.backend.put(buckets.key, key, row);
    await fixture.commit();
    expect(list(fixture)).toEqual(['a=value']);
    expect(() => fixture.values('a')).toThrow(CorruptionError);
    expect(() => [...fixture.store.scrub()]).toThrow(CorruptionError);
    await expect(fixture.clock.settle(fixture.store.hashKv(0))).rejects.toThrow(CorruptionError);
  });

  test("caches a worker's list in steps, without the rows that the worker skipped", async () => {
    const fixture = await Fixture.open({ rowCacheBytes: mebibyte });
    for (const key of keys) fixture.put(key, `value ${key}`);
    const view = fixture.store.pin();
    const rows = view.locate({ key: 'a', end: 'z', at: view.revision, limit: 0, descending: false }, limits);
    const records = view.recordsAt(rows.revisions);
    const read = { bytes: encodeRangePiece(records.filter((_, i) => i !== 1 && i !== 2)), missing: [1, 0, 2, 0] };
    expect(view.areCached(rows)).toBe(false);
    expect([...view.cacheList(rows, read, { ...limits, keysMax: 2 })]).toHaveLength(2);
    expect(view.areCached(rows)).toBe(true);
    const get = vi.spyOn(fixture.backend, 'get');
    expect(list(fixture)).toEqual(keys.map((key) => `${key}=value ${key}`));
    expect(get).toHaveBeenCalledTimes(2);
  });

  test('does not cache a row again when a worker has read it again', async () => {
    const fixture = await Fixture.open({ rowCacheBytes: 64 * mebibyte });
    for (const key of keys) fixture.put(key, 'x'.repeat(4_000));
    const view = fixture.store.pin();
    const rows = view.locate({ key: 'a', end: 'z', at: view.revision, limit: 0, descending: false }, limits);
    const read = { bytes: encodeRangePiece(view.recordsAt(rows.revisions)), missing: [] };
    for (let i = 0; i < 100; i++) finishSteps(view.cacheList(rows, read, limits));
    expect(fixture.store.rowCacheSizeBytes).toBe(320 * 1024);
  });
});
