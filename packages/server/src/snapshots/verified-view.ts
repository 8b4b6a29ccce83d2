/**
 * Verifies the checksum of each key version before it goes into a snapshot or backup, so that
 * corruption does not spread. The backend verifies all other rows.
 */
import { type BackendView, buckets } from '@quorate/backend';
import { verifyChecksum } from '@quorate/mvcc';
import { isStoreCorruption } from '../common/corruption-marker.ts';
import type { Checksum } from './snapshot-codec.ts';

/**
 * Corruption is both thrown, which fails the transfer, and passed to `onFatal`, which must exit.
 */
export interface VerifiedViewOptions {
  readonly checksum: Checksum;
  readonly onFatal: (error: unknown) => void;
}

/** Wraps `view` so that reading a corrupt row throws CorruptionError. */
export function verifiedView(view: BackendView, { checksum, onFatal }: VerifiedViewOptions): BackendView {
  const reporting = <T>(read: () => T): T => {
    try {
      return read();
    } catch (error) {
      if (isStoreCorruption(error)) onFatal(error);
      throw error;
    }
  };
  return {
    range: (bucket, range) =>
      reporting(() => {
        const rows = view.range(bucket, range);
        if (bucket.id === buckets.key.id) for (const row of rows) verifyChecksum(row, checksum);
        return rows;
      }),
    visit: (bucket, range, visit) =>
      reporting(() =>
        view.visit(bucket, range, (row) => {
          if (bucket.id === buckets.key.id) verifyChecksum(row, checksum);
          return visit(row);
        }),
      ),
    close: () => view.close(),
  };
}
