/** Writes a snapshot file that etcd's tools can read: a bbolt file followed by its SHA-256. */
import type { Hash } from 'node:crypto';
import { BoltWriter } from './bbolt/bolt-writer.ts';
import { trailerHash } from './trailer.ts';

/** A {@link BoltWriter} that hashes its output. `sizeBytes` excludes the trailer. */
export class SnapshotWriter extends BoltWriter {
  readonly #hash: Hash = trailerHash();

  override take(): Buffer[] {
    const chunks = super.take();
    for (const chunk of chunks) this.#hash.update(chunk);
    return chunks;
  }

  /** Returns the last bytes of the file. Call it once, after `finish` and the final `take`. */
  trailer(): Buffer {
    return this.#hash.digest();
  }
}
