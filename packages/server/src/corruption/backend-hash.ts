/**
 * Implements Maintenance.Hash: one CRC-32C over the entire store. Bucket names, keys and values are
 * hashed as in etcd. The result differs from etcd's because the stored formats differ, but members
 * with the same data return the same hash. The `meta` bucket is excluded: it records apply progress
 * and the store's origin, which can differ between members that are caught up. So is `sessions`,
 * which backups omit.
 */
import { allBuckets, type Backend, type BackendView, type Bucket, buckets, type Row } from '@quorate/backend';
import { type Clock, exponentialBuckets, type Histogram, keyToBytes, type Meter } from '@quorate/base';
import type { Checksum } from '../snapshots/snapshot-codec.ts';
import { viewSteps } from '../snapshots/view-steps.ts';

export interface BackendHashOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly checksum: Checksum;
  /** Yields to other work between steps. */
  readonly pause: () => Promise<void>;
}

export class BackendHash {
  readonly #options: BackendHashOptions;
  readonly #seconds: Histogram;

  constructor(options: BackendHashOptions) {
    this.#options = options;
    this.#seconds = options.meter.histogram(
      { name: 'etcd_mvcc_hash_duration_seconds', help: 'Time taken to hash the entire store.' },
      exponentialBuckets(0.01, 2, 15),
    );
  }

  /** Hashes the current state incrementally. `checkCanceled` can abort the run by throwing. */
  async run(backend: Backend, checkCanceled?: () => void): Promise<number> {
    const { clock, checksum } = this.#options;
    const pause = (): Promise<void> => this.#options.pause().then(checkCanceled);
    const startedMs = clock.nowMs();
    const view = await backend.openView();
    try {
      let hash = 0;
      for (const bucket of allBuckets) {
        if (bucket === buckets.meta || bucket === buckets.sessions) continue;
        hash = await hashBucket({ view, bucket, checksum, clock, pause }, hash);
      }
      this.#seconds.observe((clock.nowMs() - startedMs) / 1_000);
      return hash >>> 0;
    } finally {
      view.close();
    }
  }
}

interface HashedBucket extends Pick<BackendHashOptions, 'checksum' | 'clock' | 'pause'> {
  readonly view: BackendView;
  readonly bucket: Bucket;
}

async function hashBucket({ view, bucket, checksum, clock, pause }: HashedBucket, seed: number): Promise<number> {
  let hash = checksum(Buffer.from(bucket.name, 'latin1'), seed);
  const add = ({ key, value }: Row): void => {
    hash = checksum(value, checksum(keyToBytes(key), hash));
  };
  for (const _ of viewSteps(view, bucket, clock, add)) await pause();
  return hash;
}
