/**
 * Reads and checks a backup file, as `snapshot save` wrote it, for a restore. It is a file of
 * etcd's store, or, from kvd 0.1.0 and 0.2.0, the stream that members send each other. The SHA-256
 * at the end is over all bytes before it; each frame of that stream has a checksum of its own
 * besides.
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
const pieceBytes = 1024 * 1024;
/** To hash so much takes longer than to start a thread for it. */
const largeBytes = 64 * 1024 * 1024;
const formatVersion = 1;

export interface ReadBackupOptions {
  readonly checksum: Checksum;
  /**
   * Takes a file without SHA-256, such as that of a member, or with one that does not fit. What is
   * in it is checked all the same, as far as it can be.
   */
  readonly skipHashCheck: boolean;
}

/** Where the state in a whole backup stands. */
export interface BackupRead {
  readonly index: number;
  readonly term: number;
  /** Without the SHA-256. */
  readonly sizeBytes: number;
}

/**
 * Hands the state in `file` to `sink`, piece by piece. Whatever the sink made of it counts only
 * when this resolves: the last byte is part of the proof. Rejects with BackupError, or with
 * CorruptionError for something that is not what was written.
 */
export async function readBackup(file: DiskFile, sink: RowSink, options: ReadBackupOptions): Promise<BackupRead> {
  const sizeBytes = await contentBytes(file, options);
  if (!(await isEtcdFile(file))) return readStream(file, sizeBytes, sink, options);
  // Beside the rows, which wait for the disk now and then.
  const hash = options.skipHashCheck ? undefined : hashOf(file, sizeBytes);
  const check = async (): Promise<void> => hash && checkHash(file, sizeBytes, await hash);
  hash?.catch(() => {});
  const { index, term } = await readEtcdFile(file, sink, options.checksum).catch(async (error: unknown) => {
    // That the file is not whole says more than what is wrong in it.
    await check();
    throw error;
  });
  await check();
  if (index === 0) throw new BackupError(`${file.path} does not say at which index of the log it stands`);
  return { index, term, sizeBytes };
}

/** Bytes before the SHA-256. Rejects with BackupError when there is none and it is needed. */
async function contentBytes(
  file: DiskFile,
  { skipHashCheck }: Pick<ReadBackupOptions, 'skipHashCheck'>,
): Promise<number> {
  const fileBytes = await file.size();
  const hasHash = fileBytes % backupAlignment === hashBytes;
  if (!hasHash && !skipHashCheck) {
    throw new BackupError(
      `snapshot missing hash but --skip-hash-check=false: ${file.path} has ${fileBytes} bytes, and a whole snapshot ` +
        `has ${hashBytes} more than a multiple of ${backupAlignment}; it is truncated or not a snapshot`,
    );
  }
  return hasHash ? fileBytes - hashBytes : fileBytes;
}

/** The format of kvd 0.1.0 and 0.2.0. */
async function readStream(
  file: DiskFile,
  sizeBytes: number,
  sink: RowSink,
  options: ReadBackupOptions,
): Promise<BackupRead> {
  let header: Header | undefined;
  const onHeader = (found: Header): void => {
    if (found.format !== formatVersion) throw new BackupError(`snapshot of unknown format ${found.format}`);
    header = found;
  };
  const decoder = new SnapshotDecoder(
    { onHeader, onRows: (rows) => sink.onRows(rows) },
    options.checksum,
    backupAlignment - 1,
  );
  const hash = createHash('sha256');
  for (let at = 0; at < sizeBytes; at += pieceBytes) {
    const piece = await file.read(at, Math.min(pieceBytes, sizeBytes - at));
    hash.update(piece);
    decoder.push(piece);
    await sink.onPiece?.();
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
  const target = Buffer.allocUnsafe(pieceBytes);
  for (let at = 0; at < sizeBytes; at += pieceBytes) {
    hash.update(await file.read(at, Math.min(pieceBytes, sizeBytes - at), target));
  }
  return hash.digest();
}

async function checkHash(file: DiskFile, at: number, actual: Buffer): Promise<void> {
  const expected = await file.read(at, hashBytes);
  if (expected.equals(actual)) return;
  throw new BackupError(`expected sha256 ${expected.toString('hex')}, got ${actual.toString('hex')}: ${file.path}`);
}
