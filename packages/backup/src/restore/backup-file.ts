/**
 * Reads and verifies a file written by `snapshot save`. It is either an etcd store or, from kvd
 * 0.1.0 and 0.2.0, a raft snapshot stream with a checksum in each frame. Both end with a SHA-256
 * trailer. A member's `db` is accepted in place of a backup, but has no trailer.
 */

import { realpath, stat } from 'node:fs/promises';
import type { ClusterId, DiskFile, MemberId } from '@quorate/base';
import type { Header } from '@quorate/proto';
import { NodeDisk, reasonOf } from '@quorate/runtime';
import { type Checksum, SnapshotDecoder } from '@quorate/server';
import { fileTrailerMismatch, hasTrailer, snapshotAlignment, trailerBytes } from '@quorate/snapshot/trailer';
import { BackupError } from '../backup-error.ts';
import { type FileFormat, formatOf, type RowSink, readEtcdFile } from './etcd-file.ts';

const chunkBytes = 1024 * 1024;
const formatVersion = 1;

export interface ReadBackupOptions {
  readonly checksum: Checksum;
  /**
   * Accepts a file with a missing or wrong SHA-256, such as a member's `db`. The contents are
   * still validated as far as possible.
   */
  readonly skipHashCheck: boolean;
}

/** Format, log position and size of a verified backup. */
export interface BackupRead {
  readonly format: FileFormat;
  readonly index: number;
  readonly term: number;
  /** The members of the cluster that was backed up. Empty for the format `stream`. */
  readonly memberIds: readonly MemberId[];
  /** Its cluster ID, if it ran as a fleet. */
  readonly fleetId?: ClusterId | undefined;
  /** File size without the SHA-256 trailer. */
  readonly sizeBytes: number;
}

/** Opens a backup for reading. Rejects with a BackupError that has etcdutl's message. */
export async function openBackupFile(path: string): Promise<DiskFile> {
  try {
    if ((await stat(path)).isDirectory())
      throw new Error('is a directory; name a snapshot, or the db file of a member');
    return await new NodeDisk('/').open(await realpath(path), { write: false });
  } catch (error) {
    throw new BackupError(`open ${path}: ${reasonOf(error)}`, { cause: error });
  }
}

/**
 * Streams the rows in `file` to `sink`. They are valid only once this resolves, because the hash
 * covers the whole file. Rejects with BackupError or CorruptionError.
 */
export async function readBackup(file: DiskFile, sink: RowSink, options: ReadBackupOptions): Promise<BackupRead> {
  const format = await formatOf(file);
  if (format === 'store' && !options.skipHashCheck) {
    throw new BackupError(
      `snapshot missing hash but --skip-hash-check=false: ${file.path} is the store of a kvd member, not a snapshot, ` +
        'and may lack the latest writes; to restore it anyway, add --skip-hash-check',
    );
  }
  const sizeBytes = await contentBytes(file, options);
  if (format === 'stream') return readStream(file, sizeBytes, sink, options);
  // Hash concurrently, since writing the rows often waits for the disk.
  const verified = options.skipHashCheck ? undefined : verifyTrailer(file);
  verified?.catch(() => {});
  const { index, term, members, fleetId } = await readEtcdFile(file, sink, options.checksum).catch(
    async (error: unknown) => {
      // A hash mismatch explains the failure better than the parse error that it caused.
      await verified;
      throw error;
    },
  );
  await verified;
  if (index === 0) throw new BackupError(`${file.path} has no consistent index`);
  return { format, index, term, memberIds: members.map(({ id }) => id), fleetId, sizeBytes };
}

/** Rejects with BackupError if the SHA-256 at the end of the file does not match. */
export async function verifyTrailer(file: DiskFile): Promise<void> {
  const mismatch = await fileTrailerMismatch(file);
  if (mismatch !== undefined) throw new BackupError(`${mismatch}: ${file.path}`);
}

/** Returns the size without the trailer. Rejects with BackupError if a required one is missing. */
async function contentBytes(
  file: DiskFile,
  { skipHashCheck }: Pick<ReadBackupOptions, 'skipHashCheck'>,
): Promise<number> {
  const fileBytes = await file.size();
  const hasHash = hasTrailer(fileBytes);
  if (!hasHash && !skipHashCheck) {
    throw new BackupError(
      `snapshot missing hash but --skip-hash-check=false: ${file.path} has ${fileBytes} bytes, but a complete snapshot ` +
        `has ${trailerBytes} more than a multiple of ${snapshotAlignment}; it is truncated or not a snapshot`,
    );
  }
  return hasHash ? fileBytes - trailerBytes : fileBytes;
}

/** Reads the format of kvd 0.1.0 and 0.2.0. */
async function readStream(
  file: DiskFile,
  sizeBytes: number,
  sink: RowSink,
  options: ReadBackupOptions,
): Promise<BackupRead> {
  let header: Header | undefined;
  const onHeader = (found: Header): void => {
    if (found.format !== formatVersion) throw new BackupError(`unknown snapshot format ${found.format}`);
    header = found;
  };
  const decoder = new SnapshotDecoder(
    { onHeader, onRows: (rows) => sink.onRows(rows) },
    options.checksum,
    snapshotAlignment - 1,
  );
  for (let at = 0; at < sizeBytes; at += chunkBytes) {
    decoder.push(await file.read(at, Math.min(chunkBytes, sizeBytes - at)));
    await sink.onBatch?.();
  }
  decoder.finish();
  if (!options.skipHashCheck) await verifyTrailer(file);
  const { index, term } = header!;
  return { format: 'stream', index, term, memberIds: [], sizeBytes };
}
