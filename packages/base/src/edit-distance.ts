/**
 * Returns the number of typos that separate two strings: inserted, deleted or replaced letters, and
 * swaps of adjacent letters. Used to suggest a correction for a mistyped option, flag or command.
 */
export function editDistance(from: string, to: string): number {
  let previous: number[] = [];
  let row = Array.from({ length: to.length + 1 }, (_, j) => j);
  for (let i = 1; i <= from.length; i++) {
    const next = [i];
    for (let j = 1; j <= to.length; j++) {
      const change = row[j - 1]! + (from[i - 1] === to[j - 1] ? 0 : 1);
      const isSwap = i > 1 && j > 1 && from[i - 1] === to[j - 2] && from[i - 2] === to[j - 1];
      next.push(Math.min(change, row[j]! + 1, next[j - 1]! + 1, isSwap ? previous[j - 2]! + 1 : change));
    }
    [previous, row] = [row, next];
  }
  return row[to.length]!;
}

/**
 * Returns the known name that is closest to a mistyped one, or undefined if each differs from it by
 * more than a third of its length.
 */
export function closestName(name: string, known: readonly string[]): string | undefined {
  let closest: string | undefined;
  let limit = Math.floor(name.length / 3);
  for (const candidate of known) {
    if (Math.abs(candidate.length - name.length) > limit) continue;
    const distance = editDistance(name, candidate);
    if (distance <= limit) [closest, limit] = [candidate, distance - 1];
  }
  return closest;
}
