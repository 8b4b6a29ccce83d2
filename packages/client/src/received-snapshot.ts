/** Checks the stream of a backup while it is received. */
import type { SnapshotResponse } from '@quorate/proto';
import { hasTrailer, trailerBytes, trailerHash, trailerMismatch } from '@quorate/snapshot/trailer';

/** What was received. */
export interface ReceivedSnapshot {
  /** Of the stored schema, as the server said; empty for a server that does not say. */
  readonly version: string;
  readonly sizeBytes: number;
}

/**
 * Hands the bytes of a backup to `write`, one piece at a time. The last piece, its SHA-256, is
 * written only when it fits: without it nobody takes the rest for a backup.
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
