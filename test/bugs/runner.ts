/** Samples bugs, and runs their trials concurrently. */
import { SeededRandom } from '@quorate/base';

/** Picks up to `size` items in random order, so that any prefix is a random sample too. */
export function sampleOf<Item>(items: readonly Item[], size: number, seed: number): Item[] {
  const random = new SeededRandom(seed);
  const left = [...items];
  return items.slice(0, size).map(() => left.splice(random.below(left.length), 1)[0]!);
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
