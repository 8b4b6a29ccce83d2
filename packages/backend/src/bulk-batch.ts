/**
 * Batch sizes for writing an entire store, as for a snapshot or defragmentation. Online batches are
 * small so that they do not starve other writers on the same disk.
 */

/** Target size of an online batch. */
export const bulkBatchBytes: number = 512 * 1024;
export const bulkBatchRows = 2_000;

/** Offline batches compete with no other writer, so only memory limits their size. */
const offlineBatchBytes = 16 * 1024 * 1024;
const offlineBatchRows = 10_000;

/** Returns whether an online batch has reached its row or byte limit. */
export function isBulkBatchFull(rows: number, bytes: number): boolean {
  return bytes >= bulkBatchBytes || rows >= bulkBatchRows;
}

/** Like {@link isBulkBatchFull}, with the larger limits for `restore` and `import`. */
export function isOfflineBatchFull(rows: number, bytes: number): boolean {
  return bytes >= offlineBatchBytes || rows >= offlineBatchRows;
}
