/**
 * Reads an etcd store file: a snapshot saved from etcd or kvd, or the `db` of a stopped etcd
 * member.
 */

import { type Bucket, buckets } from '@quorate/backend';
import type { DiskFile } from '@quorate/base';
import type { Checksum, SnapshotRow } from '@quorate/server';
import { type BoltBucket, BoltError, BoltFile, type BoltRow, isBoltFile } from '@quorate/snapshot';
import { BackupError } from '../backup-error.ts';
import { type EtcdMetadata, EtcdRowConverter } from './etcd-rows.ts';

/** Receives rows in kvd's storage format. */
export interface RowSink {
  onRows(rows: readonly SnapshotRow[]): void;
  /** Awaited between batches of rows, for backpressure. */
  readonly onBatch?: () => Promise<void>;
}

export async function isEtcdFile(file: DiskFile): Promise<boolean> {
  return isBoltFile(await file.read(0, 64));
}

/**
 * Passes all rows to `sink` in kvd's storage format, and returns the file's metadata. Rejects with
 * BackupError or CorruptionError, in which case the rows must be discarded.
 */
export async function readEtcdFile(file: DiskFile, sink: RowSink, checksum: Checksum): Promise<EtcdMetadata> {
  const found = new EtcdRowConverter(checksum);
  await eachPage(file, async ({ name }, rows) => {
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
  await eachPage(file, ({ name }, rows) => void rows.map((row) => found.take(name, row)), isWanted);
  return found;
}

type Visit = (bucket: BoltBucket, rows: readonly BoltRow[], isFirst: boolean) => Promise<void> | void;

const requiredBuckets: readonly Bucket[] = [buckets.key, buckets.meta];

/**
 * Visits the rows of the `wanted` buckets, one page at a time. Returns the total size of all pages.
 */
export async function eachPage(
  file: DiskFile,
  visit: Visit,
  wanted = (_name: string): boolean => true,
): Promise<number> {
  try {
    const bolt = await BoltFile.open(file);
    const found = await bolt.buckets();
    if (!requiredBuckets.every((bucket) => found.some(({ name }) => name === bucket.name))) {
      throw new BackupError(`${file.path} is a bbolt file, but not an etcd store`);
    }
    for (const bucket of found.filter(({ name }) => wanted(name))) {
      await visit(bucket, [], true);
      for await (const rows of bolt.rows(bucket)) await visit(bucket, rows, false);
    }
    return bolt.sizeBytes;
  } catch (error) {
    if (!(error instanceof BoltError)) throw error;
    throw new BackupError(`${file.path}: ${error.message}`, { cause: error });
  }
}
