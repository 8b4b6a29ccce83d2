import { replaceSystem, system } from '../common/system.ts';

/** Runs `body` and returns the process warnings that it caused, instead of emitting them. */
export async function warningsOf(body: () => unknown): Promise<string[]> {
  const warnings: string[] = [];
  const restore = replaceSystem({ ...system(), warn: (text) => void warnings.push(text) });
  try {
    await body();
  } finally {
    restore();
  }
  return warnings;
}
