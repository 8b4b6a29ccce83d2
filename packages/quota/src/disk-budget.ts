/**
 * Divides the free space of a disk between a store and the reserves that keep its member running.
 * See docs/internals/full-disks.md for the invariants, the sizes and their reasons.
 */

const mebibyte = 1024 ** 2;
/** The reserve per key, which covers the tombstone of a key of typical length. */
const reservePerKeyBytes = 80;
/** The largest reserve, as a fraction of the capacity. */
const reserveFractionMax = 0.25;
/** The WAL holds a closed, an active and a preallocated segment. */
const workingSegments = 3;
/** The fraction of the working space that large deletes and a growing file must leave. */
const workingFractionMin = 0.75;
/** The disk space that a write can take, as a multiple of its cost: once in the WAL, and twice in the store. */
const amplification = 3;
/** A write may take half of the space, and a large one takes twice its cost. */
const singleWriteFactor = 4;
/** Unusable free pages count again once the bytes in use have fallen to this fraction. */
const retrialFraction = 0.95;
/** The floor absorbs this many bytes of tombstones. */
const smallDeleteBytes = 256 * 1024;
/** A removal can copy a leaf and a branch page, which the next two commits cannot reuse yet. */
const removalBytes = 8 * 4096;
const compactionRowsMin = 16;
/** The fraction of the free space that the WAL's window, or a saved key index, may take. */
const fileFraction = 0.25;

/** One measurement of a disk and its store. */
export interface DiskUsage {
  /** Infinite if the disk does not report it. */
  readonly freeBytes: number;
  /** The size of the store's file, including free pages. */
  readonly fileBytes: number;
  readonly inUseBytes: number;
  /** The size of a running defragmentation's copy, whose space is in use only temporarily. */
  readonly copyBytes: number;
  /** Whether a view keeps the store from reusing its free pages. */
  readonly hasViews: boolean;
  readonly keyCount: number;
  /** The size of a WAL segment. */
  readonly segmentBytes: number;
}

/** What a member may do with its disk until the next measurement. */
export interface DiskBudget {
  /** The measurement from which the budget follows. */
  readonly usage: DiskUsage;
  /** The bytes in use at which the disk counts as full. */
  readonly limitBytes: number;
  /** Whether deleting keys can bring the store below that limit. Without the floor, the limit falls with the store. */
  readonly canShrinkToFit: boolean;
  /** The largest cost of one write. */
  readonly writeBytesMax: number;
  /** The cost of the writes in flight, above which further writes wait. */
  readonly inFlightBytesMax: number;
  /** The largest size of a delete's tombstones together with the writes in flight. */
  readonly deleteBytesMax: (tombstoneBytes: number) => number;
  /** Whether the tombstones of the entire store would fit, so that deletes need not be measured. */
  readonly fitsAnyDelete: boolean;
  /** The number of rows that a compaction may remove in one commit. */
  readonly compactionRowsMax: number;
  readonly canCompact: boolean;
  /** The free space that a defragmentation has to leave. Undefined if the free space is unknown. */
  readonly workingBytes: number | undefined;
  /** Whether the working space is free, which an estimate of the store's gaps needs. */
  readonly canEstimate: boolean;
  /** The largest copy that fits. A small one may use the working space, if it leaves twice its own size. */
  readonly copyBytesMax: number;
  /** The largest size of a file that only speeds up the member. */
  readonly optionalFileBytesMax: number;
  readonly logWindowBytesMax: number;
  /** The bytes in use when the file last grew into the working space, despite its free pages. */
  readonly usableBytes: number | undefined;
}

/** Amounts of free space, each of which includes the next. Invariant: reserve >= working >= floor. */
interface Reserves {
  /** What the store's size limit leaves free, so that its keys can be deleted. */
  readonly reserveBytes: number;
  /** What the WAL, commits and writes in flight use temporarily. */
  readonly workingBytes: number;
  /** What the next startup needs. */
  readonly floorBytes: number;
}

/** The budget of a disk whose free space is unknown, which limits nothing. */
export const unlimitedDiskBudget: DiskBudget = diskBudgetOf({
  freeBytes: Number.POSITIVE_INFINITY,
  fileBytes: 0,
  inUseBytes: 0,
  copyBytes: 0,
  hasViews: false,
  keyCount: 0,
  segmentBytes: 0,
});

/** Returns the budget for a measurement. A comparison with the `previous` one shows whether free pages are usable. */
export function diskBudgetOf(usage: DiskUsage, previous?: DiskBudget): DiskBudget {
  const { copyBytes, fileBytes, freeBytes, hasViews, inUseBytes, segmentBytes } = usage;
  const reserves = reservesOf(usage);
  const { floorBytes, reserveBytes, workingBytes } = reserves;
  const usableBytes = previous && usableBytesOf(usage, reserves, previous);
  // Free pages are of no use to the WAL.
  const hasFloor = freeBytes + copyBytes > floorBytes;
  const storeBytes = hasFloor ? (usableBytes ?? fileBytes) : inUseBytes;
  const limitBytes = Math.max(Math.floor(storeBytes + freeBytes + copyBytes - reserveBytes), 1);
  const aboveFloorBytes = freeBytes - floorBytes;
  // Small rows can use any free page that no view holds.
  const freePageBytes = hasViews ? 0 : fileBytes - inUseBytes;
  const availableBytes = freeBytes + freePageBytes;
  // In a mostly empty file, a write needs disk space only for the WAL.
  const reusableBytes = usableBytes === undefined && freePageBytes > inUseBytes ? freePageBytes : 0;
  // At the limit, deletes must still share their commits.
  const belowLimitBytes = Math.max(limitBytes - inUseBytes, smallDeleteBytes);
  // The file never shrinks, and the WAL may be about to add a segment, which must not take the floor.
  const growthBytes = Math.max(freeBytes - Math.max(workingBytes / 2, floorBytes + segmentBytes), 0);
  return {
    usage,
    limitBytes,
    canShrinkToFit: hasFloor,
    writeBytesMax: Math.min(aboveFloorBytes, Math.max(aboveFloorBytes, reusableBytes) / singleWriteFactor),
    inFlightBytesMax: Math.max(Math.min(belowLimitBytes, aboveFloorBytes), 0) / 2 / amplification,
    deleteBytesMax: (tombstoneBytes) =>
      availableBytes - (tombstoneBytes <= smallDeleteBytes ? floorBytes / 2 : workingFractionMin * workingBytes),
    fitsAnyDelete: inUseBytes + workingBytes < freeBytes,
    // The newest free pages are not reusable yet.
    compactionRowsMax: Math.max(Math.floor((growthBytes + freePageBytes / 4) / removalBytes), compactionRowsMin),
    canCompact: availableBytes >= mebibyte,
    workingBytes: Number.isFinite(freeBytes) ? workingBytes : undefined,
    canEstimate: freeBytes > workingBytes,
    copyBytesMax: Math.max(freeBytes - workingBytes, freeBytes / 3),
    optionalFileBytesMax: fileFraction * freeBytes,
    logWindowBytesMax: Math.max(fileFraction * freeBytes, mebibyte),
    usableBytes,
  };
}

function reservesOf({ copyBytes, fileBytes, freeBytes, keyCount, segmentBytes }: DiskUsage): Reserves {
  const capacityBytes = freeBytes + copyBytes + fileBytes;
  const floorBytes = segmentBytes + mebibyte;
  const workingBytes = Math.max(Math.min(workingSegments * segmentBytes + mebibyte, capacityBytes / 2), floorBytes);
  const wantedBytes = Math.min(workingBytes + reservePerKeyBytes * keyCount, reserveFractionMax * capacityBytes);
  return { reserveBytes: Math.max(wantedBytes, workingBytes), workingBytes, floorBytes };
}

/** Notices a file that grows although it has free pages, which happens if those are not consecutive. */
function usableBytesOf(usage: DiskUsage, reserves: Reserves, previous: DiskBudget): number | undefined {
  const { copyBytes, fileBytes, hasViews, inUseBytes, segmentBytes } = usage;
  const { floorBytes, workingBytes } = reserves;
  const { usableBytes, usage: before } = previous;
  const freeBytes = usage.freeBytes + copyBytes;
  const hasGrown = before.fileBytes > 0 && fileBytes > before.fileBytes;
  // The pages that a compaction has just freed have had no chance to be reused.
  const isFilling = hasGrown && inUseBytes >= before.inUseBytes && !before.hasViews && !hasViews;
  const walBytes = Math.min(floorBytes + 2 * segmentBytes, workingBytes);
  if (isFilling && freeBytes < Math.max(workingFractionMin * workingBytes, walBytes)) return inUseBytes;
  if (usableBytes === undefined || freeBytes >= workingBytes) return undefined;
  return inUseBytes < retrialFraction * usableBytes ? undefined : usableBytes;
}
