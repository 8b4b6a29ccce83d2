/** Binary search over a range of integers, like Go's `sort.Search`. */

/**
 * Returns the first index in [low, high) for which `matches` is true, or `high` if there is none.
 * `matches` must be false for a prefix of the range and true for the rest.
 */
export function binarySearch(low: number, high: number, matches: (index: number) => boolean): number {
  let from = low;
  let to = high;
  while (from < to) {
    const middle = Math.floor((from + to) / 2);
    if (matches(middle)) to = middle;
    else from = middle + 1;
  }
  return from;
}
