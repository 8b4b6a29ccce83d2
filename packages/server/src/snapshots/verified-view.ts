/**
 * Checks each row's checksum before it goes into a snapshot or a backup. Damage must not spread:
 * every version is checked against its checksum on its way out (the backend checks other rows).
 */
import { type BackendView, buckets } from '@quorate/backend';
import { verifyChecksum } from '@quorate/mvcc';
import { isStoreDamage } from '../common/corruption-marker.ts';
import type { Checksum } from './snapshot-codec.ts';

/**
 * Damage is thrown and reported: the receiver of the state gets an error, and this process must
 * end.
 */
export interface SoundViewOptions {
  readonly checksum: Checksum;
  readonly onFatal: (error: unknown) => void;
}

/** `view`, whose reads throw CorruptionError for damaged rows. */
export function verifiedView(view: BackendView, { checksum, onFatal }: SoundViewOptions): BackendView {
  const reporting = <T>(read: () => T): T => {
    try {
      return read();
    } catch (error) {
      if (isStoreDamage(error)) onFatal(error);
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
