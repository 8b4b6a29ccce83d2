/**
 * Saves a snapshot to a file atomically. It is written as `NAME.part`, and gets its final name only
 * when it is durable and matches its SHA-256. A file with data is replaced only on request, and a
 * complete snapshot is never deleted, even if a later file operation fails.
 */
import type { Stats } from 'node:fs';
import { type FileHandle, link, lstat, open, rename, unlink } from 'node:fs/promises';
import { dirname } from 'node:path';
import { isSyncUnsupported } from '@quorate/base';
import { syncOpen, syncPath } from '@quorate/base/node';
import type { SnapshotResponse } from '@quorate/proto';
import { hasTrailer, trailerBytes, trailerHash, trailerMismatch } from '@quorate/snapshot/trailer';

/** Metadata of a received snapshot. */
export interface ReceivedSnapshot {
  /** Storage version reported by the server, or an empty string if it reports none. */
  readonly version: string;
  readonly sizeBytes: number;
}

export interface SavedSnapshot extends ReceivedSnapshot {
  /** Path of the file. It is `NAME.part` if the file system cannot rename files. */
  readonly path: string;
}

export interface SaveOptions {
  /** Whether to replace a regular file that has data. An empty one, as from `mktemp`, is always replaced. */
  readonly overwrite?: boolean;
  /** Receives the number of bytes written so far. */
  readonly onBytes?: (sizeBytes: number) => void;
}

/** The destination is a file with data, which `overwrite` would replace. */
export class SnapshotExistsError extends Error {}

/**
 * Writes the snapshot from `fetch` to `path`. If it cannot be written or is incomplete, rejects and
 * tries to delete the partial file.
 */
export async function saveSnapshot(
  path: string,
  fetch: () => AsyncIterable<SnapshotResponse>,
  { overwrite = false, onBytes }: SaveOptions = {},
): Promise<SavedSnapshot> {
  const existing = await statsOf(path);
  if (existing !== undefined && !isReplaceable(existing, overwrite)) {
    if (!existing.isFile()) throw new Error(`${path} already exists and is not a regular file`);
    throw new SnapshotExistsError(`${path} already exists and is not overwritten`);
  }
  const part = `${path}.part`;
  const file = await openPart(part);
  let received: ReceivedSnapshot;
  try {
    received = await receiveSnapshot(fetch(), (bytes, position) => writeAll(file, bytes, position), onBytes);
    await syncIfPossible(file);
    await file.close();
  } catch (error) {
    await file.close().catch(() => {});
    await unlink(part).catch(() => {});
    throw error;
  }
  const isNamed = await giveName(part, path, overwrite);
  // The file is complete even if its directory cannot be opened or synced.
  await syncPath(dirname(path)).catch(() => {});
  return { ...received, path: isNamed ? path : part };
}

/**
 * Passes a snapshot to `write` chunk by chunk. The final chunk, the SHA-256, is written only if it
 * matches, so that corrupt output cannot pass for a valid backup.
 */
export async function receiveSnapshot(
  responses: AsyncIterable<SnapshotResponse>,
  write: (bytes: Buffer, position: number) => Promise<void>,
  onBytes: (sizeBytes: number) => void = () => undefined,
): Promise<ReceivedSnapshot> {
  const hash = trailerHash();
  let last: Buffer = Buffer.alloc(0);
  let writtenBytes = 0;
  let version = '';
  const writeLast = async (): Promise<void> => {
    await write(last, writtenBytes);
    writtenBytes += last.length;
    onBytes(writtenBytes);
  };
  for await (const response of responses) {
    hash.update(last);
    await writeLast();
    last = response.blob;
    version ||= response.version;
  }
  const sizeBytes = writtenBytes + last.length;
  if (last.length !== trailerBytes || !hasTrailer(sizeBytes)) {
    throw new Error(`sha256 checksum not found [bytes: ${sizeBytes}]`);
  }
  const mismatch = trailerMismatch(last, hash.digest());
  if (mismatch !== undefined) throw new Error(`${mismatch}: corrupted in transit`);
  await writeLast();
  return { version, sizeBytes };
}

/**
 * Gives a complete file its final name. It uses a hard link, because a rename would replace a file
 * created in the meantime. Without hard links (SMB, exFAT, many FUSE file systems), it checks and
 * then renames. Resolves with false if the file keeps its temporary name, and rejects if the final
 * name is taken by a file that cannot be replaced.
 */
async function giveName(part: string, path: string, overwrite: boolean): Promise<boolean> {
  try {
    await link(part, path);
  } catch {
    const existing = await statsOf(path);
    if (existing !== undefined && !isReplaceable(existing, overwrite))
      throw new Error(`${path} was created during the download and is not overwritten; see ${part}`);
    return rename(part, path).then(
      () => true,
      (cause: Error) => {
        if (existing === undefined) return false;
        // The caller would otherwise take the old file for the new snapshot.
        throw new Error(`could not replace ${path} (${cause.message}); see ${part}`, { cause });
      },
    );
  }
  // If files cannot be deleted, the temporary name remains too.
  await unlink(part).catch(() => {});
  return true;
}

async function openPart(part: string): Promise<FileHandle> {
  try {
    return await open(part, 'wx', 0o600);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const reason =
      code === 'EEXIST' ? 'another save is running or was interrupted; remove the file if none is running' : message;
    throw new Error(`could not open ${part} (${reason})`, { cause: error });
  }
}

async function writeAll(file: FileHandle, bytes: Buffer, position: number): Promise<void> {
  for (let done = 0; done < bytes.length; ) {
    done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
  }
}

function isReplaceable(existing: Stats, overwrite: boolean): boolean {
  return existing.isFile() && (overwrite || existing.size === 0);
}

async function statsOf(path: string): Promise<Stats | undefined> {
  try {
    return await lstat(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Syncs the file, unless its file system does not support fsync. */
async function syncIfPossible(file: FileHandle): Promise<void> {
  try {
    await syncOpen(file.fd);
  } catch (error) {
    if (!isSyncUnsupported(error)) throw error;
  }
}
