/** Independent random streams, and helpers that draw from them. */
import { type Random, SeededRandom } from '@quorate/base';

/**
 * Returns the stream `label` of a seed. Each component has its own, so that removing one does not
 * change what the others draw.
 */
export function forkRandom(seed: number, label: string): Random {
  return new SeededRandom(hashText(`${seed}/${label}`));
}

export function chance(random: Random, percent: number): boolean {
  return random.below(100) < percent;
}

/** Picks one item of a non-empty list. */
export function pick<T>(random: Random, items: readonly T[]): T {
  return items[random.below(items.length)]!;
}

/** Picks an item with a probability proportional to its weight, an integer. */
export function pickWeighted<T>(random: Random, items: readonly (readonly [item: T, weight: number])[]): T {
  let left = random.below(items.reduce((sum, [, weight]) => sum + weight, 0));
  for (const [item, weight] of items) {
    left -= weight;
    if (left < 0) return item;
  }
  return items[0]![0];
}

/** Like {@link pickWeighted}, for items that carry their weights. */
export function pickByWeight<T extends { readonly weight: number }>(random: Random, items: readonly T[]): T {
  const weighted = items.map((item) => [item, item.weight] as const);
  return pickWeighted(random, weighted);
}

/** Returns an integer in [min, max], where min >= 1. All orders of magnitude are equally likely. */
export function logUniform(random: Random, min: number, max: number): number {
  return Math.round(min * (max / min) ** (random.below(1_001) / 1_000));
}

export function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const left = [...items];
  return items.map(() => left.splice(random.below(left.length), 1)[0]!);
}

/** Returns the 32-bit FNV-1a hash of `text`, continuing from `hash`. */
export function hashText(text: string, hash = 0x811c9dc5): number {
  let next = hash;
  for (let i = 0; i < text.length; i++) next = Math.imul(next ^ text.charCodeAt(i), 0x01000193);
  return next >>> 0;
}
