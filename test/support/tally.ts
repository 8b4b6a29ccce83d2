/** Reports what a test exercised, so that `npm run fault-injection` can sum it over many runs. */

/**
 * Prints numbers by what they count, in the words of a reader; lists, such as times, are put
 * together.
 */
export function tally(counts: Readonly<Record<string, number | readonly number[]>>): void {
  console.log(`tally ${JSON.stringify(counts)}`);
}
