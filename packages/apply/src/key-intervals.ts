/** A set of half-open key ranges, kept sorted and merged so that a lookup is a binary search. */
import { binarySearch, type Key } from '@quorate/base';

interface KeyInterval {
  readonly from: Key;
  /** Exclusive end of the range. */
  readonly to: Key;
}

export class KeyIntervals {
  /** Disjoint intervals in ascending order. */
  #merged: KeyInterval[] = [];

  /** Adds [from, to). An empty range is ignored. */
  add(from: Key, to: Key): void {
    if (from >= to) return;
    const first = this.#firstEndingAtOrAfter(from);
    let last = first;
    let start = from;
    let end = to;
    for (; last < this.#merged.length; last++) {
      const next = this.#merged[last]!;
      if (next.from > to) break;
      if (next.from < start) start = next.from;
      if (next.to > end) end = next.to;
    }
    this.#merged.splice(first, last - first, { from: start, to: end });
  }

  addAll(other: KeyIntervals): void {
    for (const { from, to } of other.#merged) this.add(from, to);
  }

  covers(key: Key): boolean {
    // Ends are exclusive, so look for the first interval that ends after the key.
    const found = this.#merged[this.#firstEndingAtOrAfter(`${key}\0`)];
    return found !== undefined && found.from <= key;
  }

  #firstEndingAtOrAfter(key: Key): number {
    return binarySearch(0, this.#merged.length, (i) => this.#merged[i]!.to >= key);
  }
}
