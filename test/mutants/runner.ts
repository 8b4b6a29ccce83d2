/** Argument parsing, sampling and concurrency for the runners of mutants and planted bugs. */
import { SeededRandom } from '@quorate/base';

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

/** Picks up to `size` items in random order, so that any prefix is a random sample too. */
export function sampleOf<Item>(items: readonly Item[], size: number, seed: number): Item[] {
  const random = new SeededRandom(seed);
  const left = [...items];
  return items.slice(0, size).map(() => left.splice(random.below(left.length), 1)[0]!);
}

/** Calls `run` for each item in order, with at most `jobs` calls in flight. Concurrent calls differ in `job`. */
export async function inParallel<Item>(
  items: Iterable<Item>,
  jobs: number,
  run: (item: Item, job: number) => Promise<void>,
): Promise<void> {
  const left = [...items].values();
  const drain = async (_: unknown, job: number): Promise<void> => {
    for (const item of left) await run(item, job);
  };
  await Promise.all(Array.from({ length: jobs }, drain));
}
