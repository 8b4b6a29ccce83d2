/** Statistics and Markdown tables for the reports of all benchmarks. */

/** Groups items by name, in order of first occurrence. */
export function groupBy<T>(items: readonly T[], nameOf: (item: T) => string): Map<string, [T, ...T[]]> {
  const groups = new Map<string, [T, ...T[]]>();
  for (const item of items) {
    const group = groups.get(nameOf(item));
    if (group === undefined) groups.set(nameOf(item), [item]);
    else group.push(item);
  }
  return groups;
}

/** Returns the median of each field, or undefined if there are no measurements. */
export function medians<Field extends string>(
  measurements: readonly Readonly<Record<Field, number>>[],
  fields: readonly Field[],
): Record<Field, number> | undefined {
  if (measurements.length === 0) return undefined;
  const entries = fields.map((field) => [field, median(measurements.map((one) => one[field]))]);
  return Object.fromEntries(entries) as Record<Field, number>;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = Math.floor(sorted.length / 2);
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/**
 * Returns a confidence interval of at least 95% for the median, from order statistics, so it assumes
 * no distribution. Fewer than six values have none.
 */
export function medianInterval(values: readonly number[]): readonly [low: number, high: number] | undefined {
  const sorted = [...values].sort((a, b) => a - b);
  // The number of values below the true median is binomial.
  let rank = 0;
  let probability = 0.5 ** sorted.length;
  for (let tail = probability; tail <= 0.025; tail += probability) {
    probability *= (sorted.length - rank) / (rank + 1);
    rank++;
  }
  return rank === 0 ? undefined : [sorted[rank - 1]!, sorted.at(-rank)!];
}

export function markdownTable(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}
