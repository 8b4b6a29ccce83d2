/** Parses the command-line arguments that the test runners have in common. */
import { randomInt } from 'node:crypto';

export function positiveInteger(name: string, text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new Error(`${name} must be a positive integer, not "${text}"`);
}

/** Returns a default for `--seed` that earlier runs are unlikely to have used. */
export function randomSeed(): string {
  return String(randomInt(1, 1_000_000_000));
}
