/** Reports what a test exercised, so that `npm run fault-injection` can sum it over many runs. */

/**
 * Prints counts under human-readable labels. Lists, such as latencies, are concatenated across
 * runs.
 */
export function tally(counts: Readonly<Record<string, number | readonly number[]>>): void {
  console.log(`tally ${JSON.stringify(counts)}`);
}

/** Prints a result that cannot be summed, such as a score. The results page quotes it. */
export function summarize(text: string): void {
  console.log(`summary ${text}`);
}
