/**
 * The trailer of a snapshot file: the SHA-256 of everything before it. As in etcd, a file has a
 * trailer if its size is 32 bytes more than a multiple of 512.
 */
import { createHash, type Hash } from 'node:crypto';
import type { DiskFile } from '@quorate/base';

/** Size of the SHA-256 at the end of a snapshot file. */
export const trailerBytes = 32;
/** The content before the trailer is a multiple of this size. */
export const snapshotAlignment = 512;

const chunkBytes = 1024 * 1024;
/** From this size on, hashing takes longer than starting a worker thread. */
const threadedBytesMin = 64 * 1024 * 1024;

/** Whether a snapshot file of this size ends with a trailer. */
export function hasTrailer(sizeBytes: number): boolean {
  return sizeBytes % snapshotAlignment === trailerBytes;
}

/** Creates the hash whose digest is the trailer. */
export function trailerHash(): Hash {
  return createHash('sha256');
}

/** Describes a mismatch as etcd does. Returns undefined if the hashes are equal. */
export function trailerMismatch(stored: Buffer, computed: Buffer): string | undefined {
  if (stored.equals(computed)) return undefined;
  return `expected sha256 ${stored.toString('hex')}, got ${computed.toString('hex')}`;
}

/** Hashes a file and compares the result with its last 32 bytes, like {@link trailerMismatch}. */
export async function fileTrailerMismatch(file: DiskFile): Promise<string | undefined> {
  const contentBytes = Math.max(0, (await file.size()) - trailerBytes);
  const computed = await digestOf(file, contentBytes);
  return trailerMismatch(await file.read(contentBytes, trailerBytes), computed);
}

async function digestOf(file: DiskFile, sizeBytes: number): Promise<Buffer> {
  if (file.sha256 !== undefined && sizeBytes >= threadedBytesMin) return file.sha256(sizeBytes);
  const hash = trailerHash();
  const target = Buffer.allocUnsafe(Math.min(chunkBytes, sizeBytes));
  for (let at = 0; at < sizeBytes; at += chunkBytes) {
    hash.update(await file.read(at, Math.min(chunkBytes, sizeBytes - at), target));
  }
  return hash.digest();
}
