/**
 * Divides the free space of a disk between a store and the reserves that keep its member running.
 * See docs/internals/full-disks.md for the sizes and their reasons.
 */

const mebibyte = 1024 ** 2;
/** The size of a tombstone beyond its key. */
export const tombstoneOverheadBytes = 44;
/** The reserve per key, which covers the tombstone of a key of typical length. */
const reservePerKeyBytes = 80;
/** Limits as fractions of the capacity. */
const reserveFractionMax = 0.25;
const workingFraction = 0.125;
const workingBytesMax = 64 * mebibyte;
/** The WAL holds a closed, an active and a preallocated segment. */
const workingSegments = 3;

export interface DiskUsage {
  readonly freeBytes: number;
  /** The size of the store's file, including free pages. */
  readonly fileBytes: number;
  readonly keyCount: number;
  /** The size of a WAL segment. */
  readonly segmentBytes: number;
}

/** Amounts of free space, each of which includes the next. Invariant: reserve >= working >= floor. */
export interface DiskReserves {
  /** What the store's size limit leaves free, so that its keys can be deleted. */
  readonly reserveBytes: number;
  /** What the WAL, commits and writes in flight use temporarily. */
  readonly workingBytes: number;
  /** What the next startup needs. */
  readonly floorBytes: number;
}

export function diskReservesOf({ freeBytes, fileBytes, keyCount, segmentBytes }: DiskUsage): DiskReserves {
  const capacityBytes = freeBytes + fileBytes;
  const floorBytes = segmentBytes + mebibyte;
  const workingBytes = Math.max(
    Math.min(workingFraction * capacityBytes, workingBytesMax),
    Math.min(workingSegments * segmentBytes + mebibyte, capacityBytes / 2),
    floorBytes,
  );
  const wantedBytes = Math.min(workingBytes + reservePerKeyBytes * keyCount, reserveFractionMax * capacityBytes);
  return { reserveBytes: Math.max(wantedBytes, workingBytes), workingBytes, floorBytes };
}
