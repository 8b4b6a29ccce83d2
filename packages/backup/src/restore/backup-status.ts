/** `snapshot status`: hash, revision, keys and size of a backup file. */

import { buckets } from '@quorate/backend';
import type { DiskFile } from '@quorate/base';
import { compactionMarks, decodeMark, parseRowKey } from '@quorate/mvcc';
import { type Checksum, commonVersion, type SnapshotRow } from '@quorate/server';
import { checkHashIfAny, readBackup } from './backup-file.ts';
import { etcdFileStatus, isEtcdFile } from './etcd-file.ts';

/** Named as etcdutl names them. */
export interface BackupStatus {
  /** CRC-32C over the rows, whatever the file around them. */
  readonly hash: number;
  readonly revision: number;
  /** Keys that exist; in a backup of kvd 0.1.0 or 0.2.0 the rows of all buckets. */
  readonly totalKey: number;
  /** Bytes of the file without its SHA-256, and without what follows the last page. */
  readonly totalSize: number;
  /** Of the stored schema; empty before etcd 3.6. */
  readonly version: string;
}

/**
 * Reads and checks all of `file`. The file of a member of etcd will do, too. Rejects as readBackup
 * does.
 */
export async function backupStatus(file: DiskFile, checksum: Checksum): Promise<BackupStatus> {
  if (!(await isEtcdFile(file))) return streamStatus(file, checksum);
  await checkHashIfAny(file);
  return etcdFileStatus(file, checksum);
}

async function streamStatus(file: DiskFile, checksum: Checksum): Promise<BackupStatus> {
  let hash = 0;
  let totalKey = 0;
  const revision = new RevisionSeen();
  const onRows = (rows: readonly SnapshotRow[]): void => {
    totalKey += rows.length;
    for (const row of rows) {
      hash = checksum(Buffer.from(row.bucket.name, 'latin1'), hash);
      hash = checksum(Buffer.from(row.key, 'latin1'), hash);
      hash = checksum(row.value, hash);
      revision.see(row);
    }
  };
  const { sizeBytes } = await readBackup(file, { onRows }, { checksum, skipHashCheck: false });
  return { hash: hash >>> 0, revision: revision.value, totalKey, totalSize: sizeBytes, version: commonVersion };
}

/**
 * The revision a store has that holds these rows: that of the newest change, or of a compaction
 * that took it.
 */
export class RevisionSeen {
  value = 0;

  see({ bucket, key, value }: SnapshotRow): void {
    if (bucket === buckets.key) this.value = Math.max(this.value, parseRowKey(key).main);
    const isMark = bucket === buckets.meta && Object.values<string>(compactionMarks).includes(key);
    if (isMark) this.value = Math.max(this.value, decodeMark(value));
  }
}
