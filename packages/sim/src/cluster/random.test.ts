import fc from 'fast-check';
import { expect, test } from 'vitest';
import { evenChance } from './random.ts';

function countOf(first: number, count: number, holds: (seed: number) => boolean): number {
  return Array.from({ length: count }, (_, i) => first + i).filter(holds).length;
}

test('any 100 consecutive seeds have nearly their share of a choice', () => {
  fc.assert(
    fc.property(fc.nat(2 ** 31), fc.nat(30), (first, dimension) => {
      // The standard deviation of independent draws would be 4.6.
      expect(Math.abs(countOf(first, 100, (seed) => evenChance(seed, dimension, 30)) - 30)).toBeLessThanOrEqual(6);
    }),
  );
});

test('the choices of any two dimensions are independent', () => {
  for (let a = 0; a < 30; a++) {
    for (let b = 0; b < a; b++) {
      const both = countOf(0, 1_000, (seed) => evenChance(seed, a, 50) && evenChance(seed, b, 50));
      expect(Math.abs(both - 250), `dimensions ${a} and ${b}`).toBeLessThan(50);
    }
  }
});
