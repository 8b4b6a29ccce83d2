/** Argument parsing and concurrency for the runners of mutants and planted bugs. */

/** Parses the value of a flag. Throws unless it is a positive integer. */
export function positiveInteger(flag: string, text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new Error(`--${flag} must be a positive integer, not "${text}"`);
}

/** Returns a seed that earlier runs are unlikely to have used. */
export function freshSeed(): string {
  return String(1 + Math.floor(Math.random() * 1_000_000_000));
}

/** Calls `run` for each item in order, with at most `jobs` calls in flight. */
export async function inParallel<Item>(
  items: Iterable<Item>,
  jobs: number,
  run: (item: Item) => Promise<void>,
): Promise<void> {
  const left = [...items].values();
  const drain = async (): Promise<void> => {
    for (const item of left) await run(item);
  };
  await Promise.all(Array.from({ length: jobs }, drain));
}
