/**
 * Writes a received snapshot to a store in small commits, so that other writers on the same disk
 * are not stalled. The next batch is staged while the previous one commits, which keeps both the
 * disk and the network busy.
 */
import { type Backend, isBulkBatchFull } from '@quorate/backend';

export class BulkCommits {
  readonly #store: Pick<Backend, 'commit' | 'stagedBytes' | 'stagedCount'>;
  readonly #isFull: (rows: number, bytes: number) => boolean;
  #running: Promise<void> = Promise.resolve();

  constructor(
    store: Pick<Backend, 'commit' | 'stagedBytes' | 'stagedCount'>,
    isFull: typeof isBulkBatchFull = isBulkBatchFull,
  ) {
    this.#store = store;
    this.#isFull = isFull;
  }

  /**
   * Starts a commit once a batch is full, after the previous commit. Rejects if that one failed.
   */
  async staged(): Promise<void> {
    if (!this.#isFull(this.#store.stagedCount, this.#store.stagedBytes)) return;
    await this.#running;
    this.#running = this.#store.commit().durable;
    this.#running.catch(() => {
      // The next call reports it.
    });
  }

  /** Durably commits the remaining rows. */
  async finish(): Promise<void> {
    await this.#running;
    await this.#store.commit().durable;
  }
}
