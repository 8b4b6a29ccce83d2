/**
 * Computes HashKV from a snapshot or a member's store (`kvctl hashkv`). The result equals that of a
 * member with the same data, which mvcc's hash.ts defines. A member looks rows up in its index;
 * this reads the file more than once instead, so that it needs little memory and no copy.
 */

import { buckets, type Row } from '@quorate/backend';
import type { DiskFile } from '@quorate/base';
import {
  checksumOfRow,
  compactionMarks,
  decodeMark,
  type HashResult,
  isTombstoneKey,
  parseRowKey,
} from '@quorate/mvcc';
import { readKeyValueKey } from '@quorate/proto';
import type { Checksum } from '@quorate/server';
import { hasTrailer } from '@quorate/snapshot/trailer';
import { crc32c } from '@quorate/wal';
import { BackupError } from '../backup-error.ts';
import { LiveVersions } from '../live-versions.ts';
import { openBackupFile, verifyTrailer } from './backup-file.ts';
import { eachPage, formatOf } from './etcd-file.ts';
import { whileUnchanged } from './store-file.ts';

/** The state of a file at one revision. */
interface FileHistory {
  /** The versions that are current at that revision, by their position in the key bucket. */
  readonly live: LiveVersions;
  readonly currentRevision: number;
  /** -1 if the history was never compacted. */
  readonly compactRevision: number;
}

/**
 * Hashes the history up to `revision`, where 0 means the latest. Rejects with BackupError, with
 * etcdutl's message, if the file lacks that revision, and like readBackup if it is invalid.
 */
export async function backupFileHash(path: string, revision: number): Promise<HashResult> {
  const file = await openBackupFile(path);
  try {
    return await whileUnchanged(file, () => hashFile(file, revision, crc32c));
  } finally {
    await file.close();
  }
}

async function hashFile(file: DiskFile, revision: number, checksum: Checksum): Promise<HashResult> {
  const format = await formatOf(file);
  if (format === 'stream') {
    throw new BackupError(`${file.path} is not a store, or a snapshot in etcd's format (kvd 0.3.0 and later)`);
  }
  if (format === 'etcd' && hasTrailer(await file.size())) await verifyTrailer(file);
  const history = await readHistory(file, revision === 0 ? Number.POSITIVE_INFINITY : revision, checksum);
  const { currentRevision, compactRevision } = history;
  if (revision > 0 && revision < compactRevision) throw new BackupError('mvcc: required revision has been compacted');
  if (revision > currentRevision) throw new BackupError('mvcc: required revision is a future revision');
  const hashRevision = revision === 0 ? currentRevision : revision;
  // As in etcd, if no key is live, every row that compaction retains is included.
  const { live } = history.live.count > 0 ? history : await readHistory(file, compactRevision, checksum);
  let hash = checksum(Buffer.from(buckets.key.name), 0);
  let position = 0;
  await eachPage(file, checksum, (name, rows) => {
    if (name !== buckets.key.name) return;
    for (const { key, value } of rows) {
      const { main } = parseRowKey(key);
      const isRetained = live.isLive(position++) || main > compactRevision;
      if (isRetained && main <= hashRevision) hash = checksumOfRow(key, value, checksum, hash);
    }
  });
  return { hash: hash >>> 0, hashRevision, compactRevision };
}

async function readHistory(file: DiskFile, revision: number, checksum: Checksum): Promise<FileHistory> {
  const live = new LiveVersions('');
  let newest = 1;
  let compactRevision = -1;
  const seeVersion = ({ key, value }: Row): void => {
    newest = parseRowKey(key).main;
    if (newest <= revision) live.add([{ key: readKeyValueKey(value), isDelete: isTombstoneKey(key) }]);
  };
  const seeMeta = ({ key, value }: Row): void => {
    if (!Object.values<string>(compactionMarks).includes(key)) return;
    compactRevision = Math.max(compactRevision, decodeMark(value));
  };
  await eachPage(file, checksum, (name, rows) => {
    if (name === buckets.key.name) rows.forEach(seeVersion);
    if (name === buckets.meta.name) rows.forEach(seeMeta);
  });
  return { live, currentRevision: Math.max(newest, compactRevision), compactRevision };
}
