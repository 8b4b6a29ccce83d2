/** Computes the hash, revision, key count and size of a backup file for `snapshot status`. */

import { buckets } from '@quorate/backend';
import type { DiskFile } from '@quorate/base';
import { checksumOfRow, compactionMarks, decodeMark, isTombstoneKey, parseRowKey } from '@quorate/mvcc';
import { readKeyValueKey } from '@quorate/proto';
import { type Checksum, commonVersion, type SnapshotRow } from '@quorate/server';
import type { BoltRow } from '@quorate/snapshot';
import { hasTrailer } from '@quorate/snapshot/trailer';
import { crc32c } from '@quorate/wal';
import { LiveVersions } from '../live-versions.ts';
import { openBackupFile, readBackup, verifyTrailer } from './backup-file.ts';
import { eachPage, formatOf } from './etcd-file.ts';

/** The field names match etcdutl's output. */
export interface BackupStatus {
  /** CRC-32C of the rows, independent of the file layout. */
  readonly hash: number;
  readonly revision: number;
  /** Number of live keys. For a kvd 0.1.0 or 0.2.0 backup, the number of rows in all buckets. */
  readonly totalKey: number;
  /** Size in bytes, excluding the SHA-256 trailer and anything after the last page. */
  readonly totalSize: number;
  /** Storage schema version; empty before etcd 3.6. */
  readonly version: string;
}

/**
 * Reads and verifies a backup. Rejects with BackupError, or CorruptionError for a corrupt frame.
 */
export async function backupFileStatus(path: string): Promise<BackupStatus> {
  const file = await openBackupFile(path);
  try {
    return await backupStatus(file, crc32c);
  } finally {
    await file.close();
  }
}

/**
 * Reads and verifies all of `file`, which may also be a member's `db`. Rejects with the same
 * errors as readBackup.
 */
export async function backupStatus(file: DiskFile, checksum: Checksum): Promise<BackupStatus> {
  const format = await formatOf(file);
  if (format === 'stream') return streamStatus(file, checksum);
  if (format === 'etcd' && hasTrailer(await file.size())) await verifyTrailer(file);
  return etcdFileStatus(file, checksum);
}

/** Computes the status that `etcdutl snapshot status` prints for the file, or for a backup of a store. */
async function etcdFileStatus(file: DiskFile, checksum: Checksum): Promise<BackupStatus> {
  const keys = new LiveVersions('');
  let hash = 0;
  let revision = 0;
  let version = '';
  const seeVersion = ({ key, value }: BoltRow): void => {
    revision = parseRowKey(key).main;
    keys.add([{ key: readKeyValueKey(value), isDelete: isTombstoneKey(key) }]);
  };
  const sizeBytes = await eachPage(file, checksum, (name, rows, isFirst) => {
    if (isFirst) hash = checksum(Buffer.from(name, 'latin1'), hash);
    for (const row of rows) {
      hash = checksumOfRow(row.key, row.value, checksum, hash);
      if (name === buckets.key.name) seeVersion(row);
      if (name === buckets.meta.name && row.key === 'storageVersion') version = row.value.toString();
    }
  });
  return { hash: hash >>> 0, revision, totalKey: keys.count, totalSize: sizeBytes, version };
}

async function streamStatus(file: DiskFile, checksum: Checksum): Promise<BackupStatus> {
  let hash = 0;
  let totalKey = 0;
  const revision = new RevisionTracker();
  const onRows = (rows: readonly SnapshotRow[]): void => {
    totalKey += rows.length;
    for (const row of rows) {
      hash = checksum(Buffer.from(row.bucket.name, 'latin1'), hash);
      hash = checksumOfRow(row.key, row.value, checksum, hash);
      revision.see(row);
    }
  };
  const { sizeBytes } = await readBackup(file, { onRows }, { checksum, skipHashCheck: false });
  return { hash: hash >>> 0, revision: revision.value, totalKey, totalSize: sizeBytes, version: commonVersion };
}

/**
 * Derives a store's revision from its rows: the latest change, or the compaction that removed it.
 */
export class RevisionTracker {
  value = 0;

  see({ bucket, key, value }: SnapshotRow): void {
    if (bucket === buckets.key) this.value = Math.max(this.value, parseRowKey(key).main);
    const isMark = bucket === buckets.meta && Object.values<string>(compactionMarks).includes(key);
    if (isMark) this.value = Math.max(this.value, decodeMark(value));
  }
}
