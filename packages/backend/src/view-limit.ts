/**
 * Limits the number of open views of a store, which snapshots and backups use. Each view takes a
 * slot in lmdb's reader table, whose exhaustion would be fatal, and keeps its pages from being
 * reused.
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

/** Throws TooManyViewsError if `open` views have reached the limit for `user`. */
export function checkViewLimit(open: number, user: ViewUser): void {
  if (open >= (user === 'client' ? clientViewsMax : memberViewsMax)) throw new TooManyViewsError(open);
}
