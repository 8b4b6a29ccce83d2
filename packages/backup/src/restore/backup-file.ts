/**
 * Reads and verifies a file written by `snapshot save`. It is either an etcd store or, from kvd
 * 0.1.0 and 0.2.0, a raft snapshot stream with a checksum in each frame. Both end with a SHA-256
 * trailer.
 */

import { createHash } from 'node:crypto';
import type { DiskFile } from '@quorate/base';
import type { Header } from '@quorate/proto';
import { type Checksum, SnapshotDecoder } from '@quorate/server';
import { BackupError } from './backup-error.ts';
import { isEtcdFile, type RowSink, readEtcdFile } from './etcd-file.ts';

/**
 * The stream in a file is filled up with zeros to a multiple of this; what is 32 bytes longer has a
 * SHA-256 (etcd's rule).
 */
const backupAlignment = 512;
const hashBytes = 32;
/** Read in one go. */
const chunkBytes = 1024 * 1024;
/** To hash so much takes longer than to start a thread for it. */
const largeBytes = 64 * 1024 * 1024;
const formatVersion = 1;

export interface ReadBackupOptions {
  readonly checksum: Checksum;
  /**
   * Accepts a file with a missing or wrong SHA-256, such as an etcd member's `db`. The contents are
   * still validated as far as possible.
   */
  readonly skipHashCheck: boolean;
}

/** Log position and size of a verified backup. */
export interface BackupRead {
  readonly index: number;
  readonly term: number;
  /** File size without the SHA-256 trailer. */
  readonly sizeBytes: number;
}

/**
 * Streams the rows in `file` to `sink`. They are valid only once this resolves, because the hash
 * covers the whole file. Rejects with BackupError or CorruptionError.
 */
export async function readBackup(file: DiskFile, sink: RowSink, options: ReadBackupOptions): Promise<BackupRead> {
  const sizeBytes = await contentBytes(file, options);
  if (!(await isEtcdFile(file))) return readStream(file, sizeBytes, sink, options);
  // Hash concurrently, since writing the rows often waits for the disk.
  const hash = options.skipHashCheck ? undefined : hashOf(file, sizeBytes);
  const check = async (): Promise<void> => hash && checkHash(file, sizeBytes, await hash);
  hash?.catch(() => {});
  const { index, term } = await readEtcdFile(file, sink, options.checksum).catch(async (error: unknown) => {
    // A hash mismatch explains the failure better than the parse error that it caused.
    await check();
    throw error;
  });
  await check();
  if (index === 0) throw new BackupError(`${file.path} has no consistent index`);
  return { index, term, sizeBytes };
}

/** Returns the size without the trailer. Rejects with BackupError if a required one is missing. */
async function contentBytes(
  file: DiskFile,
  { skipHashCheck }: Pick<ReadBackupOptions, 'skipHashCheck'>,
): Promise<number> {
  const fileBytes = await file.size();
  const hasHash = fileBytes % backupAlignment === hashBytes;
  if (!hasHash && !skipHashCheck) {
    throw new BackupError(
      `snapshot missing hash but --skip-hash-check=false: ${file.path} has ${fileBytes} bytes, but a complete snapshot ` +
        `has ${hashBytes} more than a multiple of ${backupAlignment}; it is truncated or not a snapshot`,
    );
  }
  return hasHash ? fileBytes - hashBytes : fileBytes;
}

/** Reads the format of kvd 0.1.0 and 0.2.0. */
async function readStream(
  file: DiskFile,
  sizeBytes: number,
  sink: RowSink,
  options: ReadBackupOptions,
): Promise<BackupRead> {
  let header: Header | undefined;
  const onHeader = (initialClusterFor: Header): void => {
    if (found.format !== formatVersion) throw new BackupError(`unknown snapshot format ${found.format}`);
    header = found;
  };
  const decoder = new SnapshotDecoder(
    { onHeader, onRows: (rows) => sink.onRows(rows) },
    options.checksum,
    backupAlignment - 1,
  );
  const hash = createHash('sha256');
  for (let at = 0; at < sizeBytes; at += chunkBytes) {
    const piece = await file.read(at, Math.min(chunkBytes, sizeBytes - at));
    hash.update(piece);
    decoder.push(piece);
    await sink.onBatch?.();
  }
  decoder.finish();
  if (!options.skipHashCheck) await checkHash(file, sizeBytes, hash.digest());
  const { index, term } = header!;
  return { index, term, sizeBytes };
}

/** Rejects with BackupError when there is a SHA-256 and it does not fit. */
export async function checkHashIfAny(file: DiskFile): Promise<void> {
  const sizeBytes = await contentBytes(file, { skipHashCheck: true });
  if (sizeBytes < (await file.size())) await checkHash(file, sizeBytes, await hashOf(file, sizeBytes));
}

async function hashOf(file: DiskFile, sizeBytes: number): Promise<Buffer> {
  if (file.sha256 !== undefined && sizeBytes >= largeBytes) return file.sha256(sizeBytes);
  const hash = createHash('sha256');
  const target = Buffer.allocUnsafe(chunkBytes);
  for (let at = 0; at < sizeBytes; at += chunkBytes) {
    hash.update(await file.read(at, Math.min(chunkBytes, sizeBytes - at), target));
  }
  return hash.digest();
}

async function checkHash(file: DiskFile, at: number, actual: Buffer): Promise<void> {
  const expected = await file.read(at, hashBytes);
  if (expected.equals(actual)) return;
  throw new BackupError(`expected sha256 ${expected.toString('hex')}, got ${actual.toString('hex')}: ${file.path}`);
}
