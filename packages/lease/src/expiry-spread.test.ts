import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ExpirySpread } from './expiry-spread.ts';

const ends = fc.array(fc.integer({ min: 0, max: 20_000 }), { maxLength: 200 });
const secondOf = (ms: number): number => Math.floor(ms / 1000);

/** Reference implementation: assigns seconds in order, earliest expiry first. */
function naive(wanted: readonly number[], perSecond: number): number[] {
  const taken: number[] = [];
  for (const second of wanted.map(secondOf).sort((a, b) => a - b)) {
    let at = second;
    while (taken.filter((one) => one === at).length === perSecond) at++;
    taken.push(at);
  }
  return taken.sort((a, b) => a - b);
}

test('delays expiries as little as possible within the per-second limit, and never advances them', () => {
  fc.assert(
    fc.property(ends, fc.integer({ min: 1, max: 5 }), (wanted, perSecond) => {
      const spread = new ExpirySpread(perSecond);
      const placed = wanted.map((ms) => spread.reserve(ms));
      for (const [i, ms] of placed.entries()) {
        expect(ms).toBeGreaterThanOrEqual(wanted[i]!);
        expect((ms - wanted[i]!) % 1000).toBe(0);
      }
      expect(placed.map(secondOf).sort((a, b) => a - b)).toEqual(naive(wanted, perSecond));
    }),
  );
});

test('spreads 100,000 expiries in the same second over consecutive seconds', () => {
  const spread = new ExpirySpread(750);
  let last = 0;
  for (let i = 0; i < 100_000; i++) last = spread.reserve(5_000);
  expect(last).toBe(5_000 + Math.floor(99_999 / 750) * 1000);
});
