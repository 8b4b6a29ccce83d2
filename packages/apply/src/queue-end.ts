/** Recognizes the range requests with which lock and election clients read their queues. */
import type { CreateOrderQuery } from '@quorate/mvcc';
import { type RangeRequest, RangeRequestSortOrder, RangeRequestSortTarget } from '@quorate/proto';
import { keyOf, rangeEndOf } from './keys.ts';

/** The rows are read in one step. etcd's clients ask for one key, and `withLock` for two. */
const limitMax = 2;

/** Returns the query for a request of the oldest or newest keys, and undefined for any other. */
export function queueEndQuery(request: RangeRequest): CreateOrderQuery | undefined {
  const { sortTarget, sortOrder, limit, maxCreateRevision } = request;
  if (sortTarget !== RangeRequestSortTarget.CREATE || sortOrder === RangeRequestSortOrder.NONE) return undefined;
  if (limit < 1 || limit > limitMax || request.countOnly || request.revision !== 0) return undefined;
  if (request.minCreateRevision !== 0 || request.minModRevision !== 0 || request.maxModRevision !== 0) return undefined;
  const end = rangeEndOf(request.rangeEnd);
  if (end === undefined) return undefined;
  return {
    key: keyOf(request.key),
    end,
    descending: sortOrder === RangeRequestSortOrder.DESCEND,
    limit,
    maxCreateRevision: maxCreateRevision === 0 ? Number.POSITIVE_INFINITY : maxCreateRevision,
  };
}
