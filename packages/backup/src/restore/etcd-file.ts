/**
 * Reads a file as rows in etcd's format: a snapshot saved from etcd or kvd, or the `db` of a stopped
 * member of either.
 */

import { type Bucket, buckets, isLmdbFile } from '@quorate/backend';
import type { DiskFile } from '@quorate/base';
import type { Checksum, SnapshotRow } from '@quorate/server';
import { BoltError, BoltFile, isBoltFile } from '@quorate/snapshot';
import { BackupError } from '../backup-error.ts';
import { type EtcdMetadata, EtcdRowConverter } from './etcd-rows.ts';
import { type VisitRows, visitStoreFile } from './store-file.ts';

/** Receives rows in kvd's storage format. */
export interface RowSink {
  onRows(rows: readonly SnapshotRow[]): void;
  /** Awaited between batches of rows, for backpressure. */
  readonly onBatch?: () => Promise<void>;
}

/**
 * `etcd` is a bbolt file, and `store` is the `db` of a kvd member. Anything else can only be a
 * `stream`, the backup format of kvd 0.1.0 and 0.2.0.
 */
export type FileFormat = 'etcd' | 'store' | 'stream';

const gzipMagic: readonly number[] = [0x1f, 0x8b, 0x08];

export async function formatOf(file: DiskFile): Promise<FileFormat> {
  const start = await file.read(0, 64);
  if (isBoltFile(start)) return 'etcd';
  if (gzipMagic.every((byte, i) => start[i] === byte))
    throw new BackupError(`${file.path} is compressed with gzip; decompress the snapshot with gunzip first`);
  return (await isLmdbFile(file)) ? 'store' : 'stream';
}

/**
 * Passes all rows to `sink` in kvd's storage format, and returns the file's metadata. Rejects with
 * BackupError or CorruptionError, in which case the rows must be discarded.
 */
export async function readEtcdFile(file: DiskFile, sink: RowSink, checksum: Checksum): Promise<EtcdMetadata> {
  const found = new EtcdRowConverter(checksum);
  await eachPage(file, checksum, async (name, rows) => {
    sink.onRows(rows.map((row) => found.take(name, row)).filter((row) => row !== undefined));
    await sink.onBatch?.();
  });
  sink.onRows(found.rest());
  return found;
}

/** Reads only the log position and the members. Rejects like {@link readEtcdFile}. */
export async function readEtcdMetadata(file: DiskFile, checksum: Checksum): Promise<EtcdMetadata> {
  const found = new EtcdRowConverter(checksum);
  const isWanted = (name: string): boolean => name === buckets.meta.name || name === buckets.members.name;
  await eachBoltPage(file, (name, rows) => void rows.map((row) => found.take(name, row)), isWanted);
  return found;
}

/** Visits all rows, a few pages at a time. Returns the total size of all pages. */
export async function eachPage(file: DiskFile, checksum: Checksum, visit: VisitRows): Promise<number> {
  if ((await formatOf(file)) !== 'store') return eachBoltPage(file, visit);
  await visitStoreFile(file, visit, checksum);
  return file.size();
}

const requiredBuckets: readonly Bucket[] = [buckets.key, buckets.meta];

/** Like {@link eachPage}, for the `wanted` buckets of a bbolt file. */
async function eachBoltPage(
  file: DiskFile,
  visit: VisitRows,
  wanted = (_name: string): boolean => true,
): Promise<number> {
  try {
    const bolt = await BoltFile.open(file);
    const found = await bolt.buckets();
    if (!requiredBuckets.every((bucket) => found.some(({ name }) => name === bucket.name))) {
      throw new BackupError(`${file.path} is a bbolt file, but not an etcd store`);
    }
    for (const bucket of found.filter(({ name }) => wanted(name))) {
      await visit(bucket.name, [], true);
      for await (const rows of bolt.rows(bucket)) await visit(bucket.name, rows, false);
    }
    return bolt.sizeBytes;
  } catch (error) {
    if (!(error instanceof BoltError)) throw error;
    throw new BackupError(`${file.path}: ${error.message}`, { cause: error });
  }
}
