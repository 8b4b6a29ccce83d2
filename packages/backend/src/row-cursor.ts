/** Cursors over committed rows, staged rows, and both merged, in key order. */
import type { Key } from '@quorate/base';
import type { Row, RowRange, RowVisit } from './backend.ts';
import type { SortedEntries, SortedMap } from './sorted-map.ts';

/** Iterates over the rows of a range. The caller must exhaust or close it synchronously. */
export interface RowCursor {
  /** Returns the next row, or undefined at the end. */
  next(): Row | undefined;
  /** Releases the cursor's resources. Idempotent, and not needed once it is exhausted. */
  close(): void;
}

/** A change to a key: its new value, or null for a removal. */
export type Change = Buffer | null;

/** A cursor over the entries of a sorted map within a range. */
export class MapCursor<V> {
  /** The current key, or undefined past the end. */
  key: Key | undefined;
  readonly #map: SortedEntries<V>;
  readonly #low: number;
  readonly #high: number;
  readonly #step: number;
  #at: number;

  constructor(map: SortedEntries<V>, range: RowRange) {
    this.#map = map;
    this.#low = map.rankOf(range.from);
    this.#high = map.rankOf(range.to);
    this.#step = range.reverse === true ? -1 : 1;
    this.#at = range.reverse === true ? this.#high - 1 : this.#low;
    this.key = this.#keyHere();
  }

  /** Returns the current value. */
  value(): V {
    return this.#map.get(this.key!)!;
  }

  advance(): void {
    this.#at += this.#step;
    this.key = this.#keyHere();
  }

  #keyHere(): Key | undefined {
    return this.#at >= this.#low && this.#at < this.#high ? this.#map.keyAt(this.#at) : undefined;
  }
}

/** A row cursor over a sorted map that returns copies of the values. */
export class MapRowCursor implements RowCursor {
  readonly #cursor: MapCursor<Buffer>;

  constructor(map: SortedMap<Buffer>, range: RowRange) {
    this.#cursor = new MapCursor(map, range);
  }

  next(): Row | undefined {
    const { key } = this.#cursor;
    if (key === undefined) return undefined;
    const row = { key, value: Buffer.from(this.#cursor.value()) };
    this.#cursor.advance();
    return row;
  }

  close(): void {}
}

/** Passes up to `limit` rows to `visit` and closes the cursor. */
export function visitRows(cursor: RowCursor, limit: number, visit: RowVisit): void {
  try {
    for (let count = 0; count < limit; count++) {
      const row = cursor.next();
      if (row === undefined || !visit(row)) break;
    }
  } finally {
    cursor.close();
  }
}

/** Collects up to `limit` rows and closes the cursor. */
export function takeRows(cursor: RowCursor, limit: number): Row[] {
  const rows: Row[] = [];
  visitRows(cursor, limit, (row) => rows.push(row) > 0);
  return rows;
}

/**
 * Merges committed rows with `overlays` of changes, newest first. All cursors cover the same range
 * in the same direction. The base cursor advances lazily, so a borrowed value stays valid until the
 * next call.
 */
export class MergedCursor implements RowCursor {
  readonly #base: RowCursor;
  readonly #overlays: readonly MapCursor<Change>[];
  readonly #reverse: boolean;
  /** The next committed row once it has been fetched, or undefined at the end. */
  #row: Row | undefined;
  #isFetched = false;

  constructor(base: RowCursor, overlays: readonly MapCursor<Change>[], reverse: boolean) {
    this.#base = base;
    this.#overlays = overlays;
    this.#reverse = reverse;
  }

  next(): Row | undefined {
    for (;;) {
      if (!this.#isFetched) this.#row = this.#base.next();
      this.#isFetched = true;
      const row = this.#row;
      const key = firstKey(row?.key, this.#overlays, this.#reverse);
      if (key === undefined) return undefined;
      if (row?.key === key) this.#isFetched = false;
      const change = this.#takeChange(key);
      if (change === undefined) return row;
      if (change !== null) return { key, value: change };
    }
  }

  close(): void {
    this.#base.close();
  }

  #takeChange(key: Key): Change | undefined {
    let change: Change | undefined;
    for (const overlay of this.#overlays) {
      if (overlay.key !== key) continue;
      if (change === undefined) change = overlay.value();
      overlay.advance();
    }
    return change;
  }
}

function firstKey(baseKey: Key | undefined, overlays: readonly MapCursor<Change>[], reverse: boolean): Key | undefined {
  let first = baseKey;
  for (const { key } of overlays) {
    if (key === undefined) continue;
    if (first === undefined || (reverse ? key > first : key < first)) first = key;
  }
  return first;
}

/** Returns whether a range cannot contain any key, so that engines need not handle that case. */
export function isEmpty({ from, to, limit }: RowRange): boolean {
  return (to !== undefined && to <= from) || (limit !== undefined && limit <= 0);
}
