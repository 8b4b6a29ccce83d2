/**
 * Limits the open views of a store, which backups, snapshots and hashes use. Each view takes a slot
 * in lmdb's reader table, and keeps the pages that later commits free from being reused. Exhausting
 * either the table or the disk would be fatal.
 */

/**
 * Who a view is opened for. Clients have a lower limit, so that the member can always open its own.
 */
export type ViewUser = 'client' | 'member';

/** A client's request is rejected when this many views are open. */
export const clientViewsMax = 256;
/**
 * The higher limit for the member's own views, which serve snapshots for followers and integrity
 * checks.
 */
export const memberViewsMax: number = clientViewsMax + 64;

/** Too many views are open. The caller can retry after some have closed. */
export class TooManyViewsError extends Error {
  constructor(open: number) {
    super(`too many concurrent backups, snapshots and hash checks: ${open}`);
    this.name = 'TooManyViewsError';
  }
}

/** No view is canceled while this much space is left, which is enough for the WAL. */
const reserveBytesMax = 3 * 1024 ** 3;

/** The view was closed to keep the disk from filling up. The store is intact, and the caller can retry. */
export class ViewCanceledError extends Error {
  constructor() {
    super(
      "canceled a read of the entire store, because the writes since it began would fill the member's disk; " +
        'read faster, retry under fewer writes, or enlarge the disk',
    );
    this.name = 'ViewCanceledError';
  }
}

/** What has happened to a store since a view was opened. */
export interface ViewCost {
  readonly writtenBytes: number;
  /** How much the file has grown. */
  readonly grownBytes: number;
  /** How much it grew under views that were canceled earlier. Otherwise, each retry could halve the free space. */
  readonly inheritedBytes: number;
  /** The sum of {@link commitBytesMax} over the commits. */
  readonly allocatedBytesMax: number;
}

/** Returns a high estimate of the space that a commit allocates: its values, a page per row, and 16 branch and free-list pages. */
export function commitBytesMax(putBytes: number, rows: number): number {
  return putBytes + (rows + 16) * 4096;
}

/**
 * Returns whether a view endangers the disk: it holds more space than writes have left, and that
 * is less than 3 GiB. `unusedBytes` are the free pages of the file, whether reusable or not.
 */
export function endangersDisk(cost: ViewCost, unusedBytes: number, freeBytes: number): boolean {
  const hasGrown = cost.grownBytes > 0;
  // A large value can grow the file long before the commits have used up the pages of canceled views.
  const inheritedBytes = Math.min(cost.inheritedBytes, cost.allocatedBytesMax);
  const grownBytes = hasGrown ? inheritedBytes + cost.grownBytes : 0;
  const heldBytes = Math.min(Math.max(cost.writtenBytes, grownBytes), unusedBytes);
  // Once the file grows, the remaining free pages are held or too scattered, so writes depend on the disk alone.
  const reusableBytes = hasGrown ? 0 : unusedBytes - heldBytes;
  return freeBytes + reusableBytes < Math.min(heldBytes, reserveBytesMax);
}

/** Throws TooManyViewsError if `open` views have reached the limit for `user`. */
export function checkViewLimit(open: number, user: ViewUser): void {
  if (open >= (user === 'client' ? clientViewsMax : memberViewsMax)) throw new TooManyViewsError(open);
}
