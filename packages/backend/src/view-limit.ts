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

/** Holds the largest commit and its WAL entries. No view is canceled while this much space is free. */
export const burstBytesMax: number = 256 * 1024 ** 2;
/** A second file, old or new, must leave this much free, because the member exits if the disk fills up. */
export const copyReserveBytesMin: number = 32 * 1024 ** 2;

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

/**
 * Returns whether a view under which the file has grown endangers the disk. `heldBytes` are the
 * free pages of the file that the view keeps writes from reusing. A view of a `replaced` file
 * holds all of it, but may use the space down to where a manual copy would stop.
 */
export function endangersDisk(heldBytes: number | 'replaced', freeBytes: number): boolean {
  return freeBytes < (heldBytes === 'replaced' ? copyReserveBytesMin : Math.min(heldBytes, burstBytesMax));
}

/** Throws TooManyViewsError if `open` views have reached the limit for `user`. */
export function checkViewLimit(open: number, user: ViewUser): void {
  if (open >= (user === 'client' ? clientViewsMax : memberViewsMax)) throw new TooManyViewsError(open);
}
