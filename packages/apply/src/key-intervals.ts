/**
 * A set of half-open key ranges. It consists of a few sorted runs, which are merged like the digits
 * of a binary counter, so that adding n ranges takes O(n log n) time in any order.
 */
import { binarySearch, type Key } from '@quorate/base';

interface KeyInterval {
  readonly from: Key;
  /** Exclusive end of the range. */
  readonly to: Key;
}

/** Disjoint intervals in ascending order. */
type Run = readonly KeyInterval[];

/** Sorts after every key, because keys are latin1 strings. */
const afterAllKeys = '\u0100';

/** Returns the exclusive end of a request's range, given the result of `rangeEndOf`. */
export function intervalEndOf(from: Key, end: Key | undefined): Key {
  if (end === undefined) return `${from}\0`;
  return end === '\0' ? afterAllKeys : end;
}

export class KeyIntervals {
  /** Each run is more than twice as long as the next. */
  #runs: Run[] = [];

  /** Adds [from, to). An empty range is ignored. */
  add(from: Key, to: Key): void {
    if (from < to) this.#addRun([{ from, to }]);
  }

  addAll(other: KeyIntervals): void {
    for (const run of other.#runs) this.#addRun(run);
  }

  covers(key: Key): boolean {
    return this.overlaps(key, `${key}\0`);
  }

  /** Returns whether the set has a key of [from, to), which must not be empty. */
  overlaps(from: Key, to: Key): boolean {
    return this.#runs.some((run) => {
      const found = run[binarySearch(0, run.length, (i) => run[i]!.to > from)];
      return found !== undefined && found.from < to;
    });
  }

  #addRun(added: Run): void {
    let run = added;
    while (this.#runs.length > 0 && this.#runs.at(-1)!.length <= 2 * run.length) run = union(this.#runs.pop()!, run);
    this.#runs.push(run);
  }
}

function union(a: Run, b: Run): Run {
  const merged: KeyInterval[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    const next = j === b.length || (i < a.length && a[i]!.from <= b[j]!.from) ? a[i++]! : b[j++]!;
    const last = merged.at(-1);
    if (last === undefined || last.to < next.from) merged.push(next);
    else if (last.to < next.to) merged[merged.length - 1] = { from: last.from, to: next.to };
  }
  return merged;
}
