/** Reads lists from a store on lmdb, whose rows have places. */
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buckets, lmdbBackendFactory } from '@quorate/backend';
import { CorruptionError, noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { noLeases, Store, type WriteTxn } from '@quorate/mvcc';
import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { describe, expect, onTestFinished, test, vi } from 'vitest';

async function openOnDisk() {
  const directory = await mkdtemp(join(tmpdir(), 'quorate-record-batches-'));
  const common = { clock: nodeClock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const backend = await lmdbBackendFactory({ directory, ...common }).open('db');
  const onFatal = (error: unknown): never => {
    throw error;
  };
  const store = await Store.open({ ...common, backend, leases: noLeases, checksum: crc32c, onFatal });
  onTestFinished(async () => {
    store.close();
    await backend.close();
    await rm(directory, { recursive: true });
  });
  const write = (change: (txn: WriteTxn) => void): void => {
    const txn = store.write();
    change(txn);
    txn.end();
  };
  // After it opens, and after any page fault of the process, a store prefetches its rows one by one.
  const usage = process.resourceUsage();
  const spy = vi.spyOn(process, 'resourceUsage').mockReturnValue(usage);
  onTestFinished(() => spy.mockRestore());
  for (let i = 0; i < 21_000; i++) backend.get(buckets.key, 'missing');
  const list = (): Buffer[] => {
    const { ids } = store.findRange('a', 'z', {}, 1_000)!;
    const records = store.borrowRecordsOf(ids);
    return ids.map(() => {
      const { bytes, at, end } = records.next();
      return Buffer.from(bytes.subarray(at, end));
    });
  };
  return { write, store, backend, list, path: join(directory, 'db') };
}

describe.skipIf(process.platform === 'win32')('batches of records', () => {
  test('equal single reads across overwrites, deletes, commits, and compactions that reuse ids', async () => {
    const step = fc.record({
      kind: fc.constantFrom('put', 'put', 'put', 'delete', 'commit', 'commit', 'compact'),
      from: fc.nat(100),
      count: fc.nat(80),
      sizeBytes: fc.oneof(fc.nat(300), fc.nat(1_100), fc.nat(5_000)),
    });
    const property = fc.asyncProperty(fc.array(step, { minLength: 20, maxLength: 25 }), async (steps) => {
      const { write, store, backend, list } = await openOnDisk();
      for (const [version, { kind, from, count, sizeBytes }] of steps.entries()) {
        if (kind === 'commit') await backend.commit().done;
        else if (kind === 'delete') write((txn) => txn.deleteRange(`k${from}`, `k${from + count}`));
        else if (kind === 'put') {
          write((txn) => {
            for (let i = from; i < from + count; i++) txn.put(`k${i}`, Buffer.alloc(sizeBytes, `${version},${i};`), 0n);
          });
        } else if (store.currentRevision > store.compactRevision) await store.compact(store.currentRevision).done;
        const keys: string[] = [];
        store.findRange('a', 'z', {}, 1_000, keys);
        // `recordAt` uses no place.
        const stored = keys.map((key) => store.recordAt(key, store.currentRevision)!);
        expect(list().map((record, i) => record.equals(stored[i]!))).toEqual(stored.map(() => true));
      }
    });
    await fc.assert(property, { numRuns: 6 });
  });

  test('need no single read for known rows, and report one that becomes corrupt', async () => {
    const { write, backend, list, path } = await openOnDisk();
    for (let i = 0; i < 100; i++) write((txn) => txn.put(`k${i}`, Buffer.from(`value ${i}.`), 0n));
    await backend.commit().done;
    const first = list();
    const get = vi.spyOn(backend, 'get');
    expect([list(), get.mock.calls]).toEqual([first, []]);
    const descriptor = openSync(path, 'r+');
    writeSync(descriptor, 'V', readFileSync(path).indexOf('value 70.'));
    closeSync(descriptor);
    expect(list).toThrow(CorruptionError);
  });
});
