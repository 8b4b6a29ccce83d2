/**
 * Records the history hash at recent compactions (etcd: CompactHashCheck). Each member computes it
 * at the same revision and compact revision, so the hashes can be compared exactly later, without
 * pausing writes.
 */
import type { Logger } from '@quorate/base';
import type { HashResult, Store } from '@quorate/mvcc';
import { KvError } from '@quorate/proto';

/** Number of hashes to keep, as in etcd. */
const keptMax = 10;

export class CompactionHashes {
  readonly #store: Pick<Store, 'hashKv'>;
  readonly #logger: Logger;
  /** Hashes by compaction revision, oldest first. */
  readonly #hashes = new Map<number, HashResult>();

  constructor(store: Pick<Store, 'hashKv' | 'onCompaction'>, logger: Logger) {
    this.#store = store;
    this.#logger = logger;
    store.onCompaction((revision) => void this.#hash(revision));
  }

  get(revision: number): HashResult | undefined {
    return this.#hashes.get(revision);
  }

  /** Returns the revisions that have a hash, newest first. */
  revisions(): number[] {
    return [...this.#hashes.keys()].sort((a, b) => b - a);
  }

  /**
   * Computes and records the hash at `revision`. The next compaction waits until it is done. The
   * store reports any corruption itself.
   */
  async #hash(revision: number): Promise<void> {
    // The store is empty, so there is no history to compare.
    if (revision <= 0) return;
    try {
      this.#hashes.set(revision, await this.#store.hashKv(revision));
      for (const old of this.revisions().slice(keptMax)) this.#hashes.delete(old);
    } catch (error) {
      if (!(error instanceof KvError)) return;
      this.#logger.debug('failed to compute compaction hash', { revision, reason: error.message });
    }
  }
}
