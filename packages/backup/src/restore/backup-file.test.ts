import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { consistentIndexRow } from '@quorate/apply';
import { type Backend, buckets, MemoryBackendFactory } from '@quorate/backend';
import { CorruptionError } from '@quorate/base';
import { encodeMark } from '@quorate/mvcc';
import { KeyValue } from '@quorate/proto';
import type { SnapshotRow } from '@quorate/server';
import { backupOf, fileOf, storedRow, streamBackupOf } from '@quorate/server/testing';
import { PagePacker, SnapshotWriter } from '@quorate/snapshot';
import { crc32c } from '@quorate/wal';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { readBackup } from './backup-file.ts';
import { backupStatus } from './backup-status.ts';

async function filled(rows: number): Promise<Buffer> {
  const backend = await new MemoryBackendFactory().open('db');
  for (let i = 0; i < rows; i++) backend.put(buckets.lease, String(i).padStart(6, '0'), Buffer.alloc(i % 300, i));
  return streamBackupOf(backend);
}

async function read(bytes: Buffer, skipHashCheck = false): Promise<SnapshotRow[]> {
  const rows: SnapshotRow[] = [];
  const file = await fileOf(bytes);
  await readBackup(file, { onRows: (more) => void rows.push(...more) }, { checksum: crc32c, skipHashCheck });
  return rows;
}

/** Expects the file to be rejected as an invalid backup, and returns the error. */
async function rejected(bytes: Buffer, skipHashCheck = false): Promise<Error> {
  const error: unknown = await read(bytes, skipHashCheck).then(
    () => new Error('the file was accepted'),
    (reason: unknown) => reason,
  );
  expectRejection(error);
  return error as Error;
}

function expectRejection(error: unknown): void {
  if (!(error instanceof BackupError || error instanceof CorruptionError)) throw error;
}

const rehashed = (bytes: Buffer): Buffer => {
  const content = bytes.subarray(0, -32);
  return Buffer.concat([content, createHash('sha256').update(content).digest()]);
};

describe('backup file of kvd 0.2.0', { timeout: 60_000 }, () => {
  test.each([0, 1, 3_000])('round-trips %i rows', async (count) => {
    const rows = await read(await filled(count));
    expect(rows).toHaveLength(count);
    expect(rows.every(({ value }, i) => value.equals(Buffer.alloc(i % 300, i)))).toBe(true);
  });

  test('rejects any single flipped bit', async () => {
    const bytes = await filled(20);
    await fc.assert(
      fc.asyncProperty(fc.nat(bytes.length * 8 - 1), async (bit) => {
        const corrupt = Buffer.from(bytes);
        corrupt[bit >> 3]! ^= 1 << (bit & 7);
        await rejected(corrupt);
      }),
    );
  });

  test('rejects truncation and trailing bytes, even without the hash check', async () => {
    const bytes = await filled(200);
    await fc.assert(
      fc.asyncProperty(fc.nat(bytes.length - 600), fc.boolean(), async (length, skip) => {
        await rejected(bytes.subarray(0, length), skip);
      }),
    );
    for (const more of [1, 32, 512, 544]) await rejected(Buffer.concat([bytes, Buffer.alloc(more)]));
    for (const more of [1, 512, 544]) {
      await rejected(Buffer.concat([bytes.subarray(0, -32), Buffer.alloc(more, 1)]), true);
    }
  });

  test('rejects a wrong hash with etcd’s message unless the check is skipped', async () => {
    const bytes = await filled(20);
    bytes[bytes.length - 1]! ^= 1;
    expect((await rejected(bytes)).message).toMatch(/^expected sha256 [0-9a-f]{64}, got [0-9a-f]{64}: /);
    expect(await read(bytes, true)).toHaveLength(20);
  });

  test('says to decompress a gzip file', async () => {
    expect((await rejected(gzipSync(await filled(20)))).message).toContain('decompress the snapshot with gunzip');
  });

  test('rejects a missing hash with etcd’s message unless the check is skipped', async () => {
    const bytes = (await filled(20)).subarray(0, -32);
    expect((await rejected(bytes)).message).toMatch(/^snapshot missing hash but --skip-hash-check=false: /);
    expect(await read(bytes, true)).toHaveLength(20);
  });

  test('detects corruption by the frame checksum even if the SHA-256 was recomputed', async () => {
    const bytes = await filled(20);
    bytes[200]! ^= 1;
    expect(await rejected(rehashed(bytes))).toBeInstanceOf(CorruptionError);
    expect(await rejected(rehashed(bytes), true)).toBeInstanceOf(CorruptionError);
  });

  test('rejects a file that is not a backup', async () => {
    await rejected(Buffer.alloc(0), true);
    await rejected(Buffer.alloc(512), true);
    expect((await rejected(rehashed(Buffer.alloc(1_024 + 32)))).message).toContain('not a snapshot');
  });
});

test('the status of a kvd 0.2.0 backup counts the rows of all buckets and hashes only the rows', async () => {
  const backend = await new MemoryBackendFactory().open('db');
  backend.put(buckets.lease, 'a', Buffer.from('1'));
  const key = '\0\0\0\0\0\0\0\x07_\0\0\0\0\0\0\0\0';
  backend.put(buckets.key, key, storedRow(key, Buffer.from('record')));
  const one = await backupStatus(await fileOf(await streamBackupOf(backend)), crc32c);
  expect(one).toMatchObject({ revision: 7, totalKey: 2, totalSize: 512, version: '3.6.0' });
  expect(await backupStatus(await fileOf(await streamBackupOf(backend, 99n)), crc32c)).toEqual(one);
  backend.put(buckets.lease, 'a', Buffer.from('2'));
  expect((await backupStatus(await fileOf(await streamBackupOf(backend)), crc32c)).hash).not.toBe(one.hash);
});

test('the status of a corrupt kvd 0.2.0 backup is an error', async () => {
  const bytes = await filled(3);
  bytes[50]! ^= 1;
  await expect(backupStatus(await fileOf(bytes), crc32c)).rejects.toThrow(CorruptionError);
});

/** A store at index 3 with some history, and rows in other buckets. */
async function smallStore(): Promise<Backend> {
  const store = await new MemoryBackendFactory().open('db');
  const { key, value } = consistentIndexRow({ index: 3, term: 2 });
  store.put(buckets.meta, key, value);
  for (let revision = 2; revision < 600; revision++) {
    const record = KeyValue.encode(KeyValue.create({ key: Buffer.from(`k${revision % 50}`), modRevision: revision }));
    const rowKey = encodeMark(revision).toString('latin1');
    store.put(buckets.key, rowKey, storedRow(rowKey, record));
  }
  const deleted = `${encodeMark(600).toString('latin1')}t`;
  store.put(buckets.key, deleted, storedRow(deleted, KeyValue.encode(KeyValue.create({ key: Buffer.from('k7') }))));
  store.put(buckets.lease, 'lease', Buffer.from('x'));
  store.put(buckets.authUsers, 'user', Buffer.from('y'));
  return store;
}

test('round-trips a backup file with and without its hash', async () => {
  const store = await smallStore();
  const bytes = await backupOf(store);
  for (const [file, skip] of [
    [bytes, false],
    [bytes.subarray(0, -32), true],
  ] as const) {
    const rows = await read(file, skip);
    for (const bucket of [buckets.key, buckets.lease, buckets.authUsers, buckets.meta]) {
      const found = rows.filter((row) => row.bucket === bucket).map(({ key, value }) => ({ key, value }));
      expect(found).toEqual(store.range(bucket, { from: '' }));
    }
  }
});

test('always rejects a corrupt or truncated backup file unless the hash check is skipped', async () => {
  const bytes = await backupOf(await smallStore());
  await fc.assert(
    fc.asyncProperty(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), async (at, change) => {
      const corrupt = Buffer.from(bytes);
      corrupt[at]! ^= change;
      expect((await rejected(corrupt)).message).toMatch(/^expected sha256|not a snapshot/);
      await read(corrupt, true).catch(expectRejection);
      await rejected(bytes.subarray(0, at));
      await rejected(bytes.subarray(0, Math.min(at, bytes.length - 33)), true);
    }),
    { numRuns: 50 },
  );
});

test('counts only live keys in the status of a backup file', async () => {
  const bytes = await backupOf(await smallStore());
  const status = await backupStatus(await fileOf(bytes), crc32c);
  expect(status).toMatchObject({ revision: 600, totalKey: 49, totalSize: bytes.length - 32, version: '3.6.0' });
  expect(await backupStatus(await fileOf(bytes.subarray(0, -32)), crc32c)).toEqual(status);
  bytes[bytes.length - 1]! ^= 1;
  await expect(backupStatus(await fileOf(bytes), crc32c)).rejects.toThrow('expected sha256');
});

test('rejects a bbolt file that is not an etcd store', async () => {
  const writer = new SnapshotWriter(new PagePacker().finish());
  writer.finish();
  expect((await rejected(Buffer.concat(writer.take()), true)).message).toContain('not an etcd store');
});
