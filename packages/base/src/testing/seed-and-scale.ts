/** The two environment variables that every randomized or long test follows. */

/** The value of `QUORATE_SCALE`, which multiplies the size of a test. Defaults to 1. */
export const testScale: number = Number(process.env['QUORATE_SCALE'] ?? 1);
if (!(testScale > 0 && Number.isFinite(testScale))) throw new Error('QUORATE_SCALE must be a positive number');

/** Multiplies the default size of a test, such as its runs or its duration, by `QUORATE_SCALE`. */
export function scaled(size: number): number {
  return Math.max(1, Math.round(size * testScale));
}

/** Returns `QUORATE_SEED`, or `fallback` if it is not set. */
export function testSeed(fallback = 1): number {
  const seed = Number(process.env['QUORATE_SEED'] ?? fallback);
  if (!Number.isSafeInteger(seed)) throw new Error('QUORATE_SEED must be an integer');
  return seed;
}
