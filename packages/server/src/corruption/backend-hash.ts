/**
 * Maintenance.Hash: one CRC-32C over everything that a member stores; HashKV is in
 * `mvcc/src/hash.ts`. Bucket after bucket, names, keys and values are hashed as etcd does it. The
 * number itself differs from etcd's, whose store is another one; members that hold the same give
 * the same. The bucket meta is left out: it says how far a member is and how its store came to be,
 * which may differ between members that are level.
 */
import { allBuckets, type Backend, type BackendView, type Bucket, buckets, type Row } from '@quorate/backend';
import { type Clock, exponentialBuckets, type Histogram, keyToBytes, type Meter } from '@quorate/base';
import type { Checksum } from '../snapshots/snapshot-codec.ts';
import { viewSteps } from '../snapshots/view-steps.ts';

export interface BackendHashOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly checksum: Checksum;
  /** Awaited between two steps, so that others get their turn. */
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

  /** Hashes the present state, in slices. `checkCanceled` aborts it by throwing. */
  async run(backend: Backend, checkCanceled?: () => void): Promise<number> {
    const { clock, checksum } = this.#options;
    const pause = (): Promise<void> => this.#options.pause().then(checkCanceled);
    const startedMs = clock.nowMs();
    const view = await backend.openView();
    try {
      let hash = 0;
      for (const bucket of allBuckets) {
        if (bucket !== buckets.meta) hash = await hashBucket({ view, bucket, checksum, clock, pause }, hash);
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
