/** Locates the rows of a range without reading them, so that another thread can read them. */
import type { Key } from '@quorate/base';
import type { TreeIndex } from './index/tree-index.ts';

/** What is left of a range: rows of [key, end) as they were at revision `at`. */
export interface RangeRest {
  readonly key: Key;
  /** Undefined: no upper bound. */
  readonly end: Key | undefined;
  readonly at: number;
  /** Most rows; 0 means all. */
  readonly limit: number;
  readonly descending: boolean;
}

/** How much is found at once: it ends with the row that reaches one of them. */
export interface PlaceLimits {
  readonly keysMax: number;
  readonly sizeBytesMax: number;
}

/** Where rows are. */
export interface RowPlaces {
  /** Main and sub revision of each, one after the other. */
  readonly revisions: readonly number[];
  /** Bytes of the rows. */
  readonly sizeBytes: number;
  /** What is behind them; undefined at the end. */
  readonly rest: RangeRest | undefined;
}

export function findPlaces(index: TreeIndex, range: RangeRest, { keysMax, sizeBytesMax }: PlaceLimits): RowPlaces {
  const { key, end, at, descending } = range;
  const { versions } = index;
  const revisions: number[] = [];
  const most = range.limit > 0 ? range.limit : Number.POSITIVE_INFINITY;
  let count = 0;
  let sizeBytes = 0;
  let next: Key | undefined;
  const visit = (id: number, place: { readonly key: Key }): boolean => {
    if (sizeBytes >= sizeBytesMax) {
      next = place.key;
      return false;
    }
    revisions.push(versions.main(id), versions.sub(id));
    sizeBytes += versions.sizeBytes(id);
    return ++count < most;
  };
  const keys = { from: key, to: end, at };
  const stopped = descending ? index.descend(keys, visit, keysMax) : index.ascend(keys, visit, keysMax);
  const goOn = next ?? stopped;
  if (goOn === undefined) return { revisions, sizeBytes, rest: undefined };
  const limit = range.limit > 0 ? most - count : 0;
  const rest = descending ? { ...range, end: `${goOn}\0`, limit } : { ...range, key: goOn, limit };
  return { revisions, sizeBytes, rest };
}
