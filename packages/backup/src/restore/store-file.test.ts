import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { baselineVersion, consistentIndexRow, MembershipStore, withNeeded } from '@quorate/apply';
import { type Backend, buckets, lmdbBackendFactory } from '@quorate/backend';
import { type DiskFile, noCrashPoints, silentLogger, silentMeter, UnsupportedError } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { compactionMarks, encodeMark, rowKey } from '@quorate/mvcc';
import { KeyValue, LeaseRecord } from '@quorate/proto';
import { type SnapshotRow, storageVersion } from '@quorate/server';
import { backupOf, fileOf, storedRow } from '@quorate/server/testing';
import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { beforeAll, describe, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { readBackup } from './backup-file.ts';
import { backupStatus } from './backup-status.ts';

const pageBytes = 4096;
/** Position of the transaction id in a meta page. */
const transactionIdOffset = 152;
const options = { checksum: crc32c, skipHashCheck: true };

interface Files {
  readonly store: Buffer;
  readonly backup: Buffer;
}

/** Returns the file of a store with `keyCount` keys and rows in the other buckets, and a backup of it. */
async function filesOf(keyCount: number, change?: (store: Backend) => void): Promise<Files> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-store-file-'));
  const location = { directory, clock: nodeClock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const store = await lmdbBackendFactory(location).open('db');
  try {
    const index = consistentIndexRow({ index: 900, term: 3 });
    store.put(buckets.meta, index.key, index.value);
    store.put(buckets.meta, compactionMarks.scheduled, encodeMark(1));
    store.put(buckets.meta, 'snapshotComplete', Buffer.from('900'));
    store.put(buckets.lease, '\0\0\0\0\0\0\0\x05', LeaseRecord.encode(LeaseRecord.create({ id: 5n })));
    for (const bucket of [buckets.auth, buckets.authUsers, buckets.authRoles, buckets.sessions]) {
      store.put(bucket, 'row', Buffer.from(bucket.name));
    }
    MembershipStore.open(store).setClusterVersion(withNeeded(storageVersion, baselineVersion));
    for (let revision = 2; revision < 2 + keyCount; revision++) {
      const value = Buffer.alloc(revision % 50 === 0 ? 9_000 : 500, revision);
      const revisions = { createRevision: revision, modRevision: revision, version: 1 };
      const record = KeyValue.create({ key: Buffer.from(`k${revision}`), value, lease: 5n, ...revisions });
      const key = rowKey(revision, 0, false);
      store.put(buckets.key, key, storedRow(key, KeyValue.encode(record)));
    }
    change?.(store);
    const backup = await backupOf(store);
    await store.commit().durable;
    return { backup, store: readFileSync(join(directory, 'db')) };
  } finally {
    await store.close();
    rmSync(directory, { recursive: true });
  }
}

/** Returns one line per row, which is much faster to compare than buffers. */
async function rowsOf(source: Buffer | DiskFile): Promise<string[]> {
  const lines: string[] = [];
  const onRows = (rows: readonly SnapshotRow[]): void => {
    for (const { bucket, key, value } of rows) lines.push(`${bucket.name} ${key} ${value.toString('latin1')}`);
  };
  await readBackup(Buffer.isBuffer(source) ? await fileOf(source) : source, { onRows }, options);
  return lines;
}

describe("a member's store", { timeout: 60_000 }, () => {
  let small: Files;
  beforeAll(async () => {
    small = await filesOf(60);
  });

  test.each([0, 3_000])('with %i keys has the rows and the status of its backup', async (keyCount) => {
    const { store, backup } = await filesOf(keyCount);
    expect(await rowsOf(store)).toEqual(await rowsOf(backup));
    const status = await backupStatus(await fileOf(backup), crc32c);
    expect(status.totalKey).toBe(keyCount);
    expect(await backupStatus(await fileOf(store), crc32c)).toEqual({ ...status, totalSize: store.length });
  });

  test('is read no faster than its rows are consumed', async () => {
    const file = await fileOf((await filesOf(3_000)).store);
    const batches: number[] = [];
    let count = 0;
    const onRows = (rows: readonly SnapshotRow[]): void => {
      count += rows.length;
    };
    const onBatch = async (): Promise<void> => {
      batches.push(count);
      count = 0;
    };
    await readBackup(file, { onRows, onBatch }, options);
    expect(Math.max(...batches)).toBeLessThan(1_000);
  });

  test('needs --skip-hash-check', async () => {
    const reading = readBackup(await fileOf(small.store), { onRows: () => {} }, { ...options, skipHashCheck: false });
    await expect(reading).rejects.toThrow(/backup.db is the store of a kvd member, .* add --skip-hash-check$/);
  });

  test('is rejected or yields the same rows after any flipped bit or truncation', async () => {
    const expected = await rowsOf(small.store);
    const flipped = (page: number, offset: number, bit: number): Buffer => {
      const bytes = Buffer.from(small.store);
      bytes[page * pageBytes + offset]! ^= 1 << bit;
      return bytes;
    };
    // Headers take a small part of a page, so half of the flips are aimed at them.
    const offsets = fc.oneof(fc.nat(159), fc.nat(pageBytes - 1));
    const corrupt = fc.oneof(
      fc.tuple(fc.nat(small.store.length / pageBytes - 1), offsets, fc.nat(7)).map((at) => () => flipped(...at)),
      fc.integer({ min: 160, max: small.store.length }).map((length) => () => small.store.subarray(0, length)),
    );
    await fc.assert(
      fc.asyncProperty(corrupt, async (bytes) => {
        const outcome = await rowsOf(bytes()).catch((error: unknown) => error);
        if (!(outcome instanceof BackupError)) expect(outcome).toEqual(expected);
      }),
      { numRuns: 300 },
    );
  });

  test('is rejected if a value does not match its checksum', async () => {
    const bytes = Buffer.from(small.store);
    const value = Buffer.alloc(500, 7);
    // The unused part of a page can hold stale copies of the value.
    for (let at = bytes.indexOf(value); at !== -1; at = bytes.indexOf(value, at + value.length)) bytes[at + 250]! ^= 1;
    await expect(rowsOf(bytes)).rejects.toThrow(/is a corrupt store: key\/.*: checksum mismatch, at offset \d+$/);
  });

  test.each([0, 1])('is rejected if meta page %i is lost, because the other may be older', async (page) => {
    const bytes = Buffer.from(small.store).fill(0, page * pageBytes, (page + 1) * pageBytes);
    await expect(rowsOf(bytes)).rejects.toThrow(/is a corrupt store: .* meta page is corrupt/);
  });

  test('is rejected if a member commits while it is read', async () => {
    const file = await fileOf(small.store);
    const onBatch = (): Promise<void> => file.write(transactionIdOffset, Buffer.of(0x7f));
    await expect(readBackup(file, { onRows: () => {}, onBatch }, options)).rejects.toThrow(
      'changed while it was being read; stop the member',
    );
  });

  test.each(['db.next', 'db.defrag'])('is rejected under the name %s, which may be incomplete', async (path) => {
    const file = Object.assign(await fileOf(small.store), { path });
    await expect(rowsOf(file)).rejects.toThrow(`${path} is a temporary copy of a store`);
  });

  test('is reported as unsupported, not as corrupt, if a later version wrote it', async () => {
    const { store } = await filesOf(1, (one) => one.put({ name: 'format', id: 0 }, 'format', Buffer.from('quorate 2')));
    await expect(rowsOf(store)).rejects.toThrow(UnsupportedError);
  });
});
