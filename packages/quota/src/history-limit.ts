/**
 * Limits how much history (old versions and deleted keys) a store keeps before it is compacted.
 * History uses disk space and index memory, and slows down startup.
 */

/** An amount of history. */
export interface History {
  readonly count: number;
  /** Total size of the history rows. */
  readonly sizeBytes: number;
}

/**
 * Limits on history. Exceeding one compacts history to half of it, so that compactions are
 * infrequent and some history always remains.
 */
export interface HistoryLimit {
  readonly countMax: number;
  readonly sizeBytesMax: number;
}

/** Returns how many of the oldest versions to compact, or 0 if the history is within the limit. */
export function excessOf({ count, sizeBytes }: History, { countMax, sizeBytesMax }: HistoryLimit): number {
  if (count <= countMax && sizeBytes <= sizeBytesMax) return 0;
  // Assume equal-sized versions. If the oldest are smaller, a later compaction removes more.
  const eachBytes = sizeBytes / count;
  return count - Math.floor(Math.min(countMax, sizeBytesMax / eachBytes) / 2);
}

/** Scales a limit by `times`. */
export function multipleOf({ countMax, sizeBytesMax }: HistoryLimit, times: number): HistoryLimit {
  return { countMax: countMax * times, sizeBytesMax: sizeBytesMax * times };
}
