/** Checks the stream of a backup while it is received. */
import type { SnapshotResponse } from '@quorate/proto';
import { hasTrailer, trailerBytes, trailerHash, trailerMismatch } from '@quorate/snapshot/trailer';

/** Metadata of a received snapshot. */
export interface ReceivedSnapshot {
  /** Storage version reported by the server, or an empty string if it reports none. */
  readonly version: string;
  readonly sizeBytes: number;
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
