/** Reduces the input of a failing run by delta debugging. */

/**
 * Returns a sublist of `items` for which `fails` still resolves to true. No single item can be
 * removed from it, unless `runsMax` runs were not enough to get there.
 */
export async function shrink<T>(
  items: readonly T[],
  fails: (kept: readonly T[]) => Promise<boolean>,
  runsMax = 300,
): Promise<readonly T[]> {
  let kept = items;
  let runs = 0;
  for (let size = Math.ceil(kept.length / 2); size > 0; ) {
    const before = kept.length;
    // Starts at the end, because removing a late fault leaves the earlier events unchanged.
    for (let end = kept.length; end > 0; end -= size) {
      if (runs++ >= runsMax) return kept;
      const candidate = [...kept.slice(0, Math.max(0, end - size)), ...kept.slice(end)];
      if (await fails(candidate)) kept = candidate;
    }
    if (size > 1 || kept.length === before) size = Math.floor(size / 2);
  }
  return kept;
}
