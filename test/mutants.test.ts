/**
 * Checks that each mutant still applies. After changing code that a mutant quotes, update the
 * mutant.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { mutants } from './mutants/all.ts';
import { type Mutant, mutated } from './mutants/mutant.ts';

const root = fileURLToPath(new URL('..', import.meta.url));

test('each mutant matches exactly one place in the sources, and names a test', () => {
  expect(mutants.map(problemOf).filter((problem) => problem !== undefined)).toEqual([]);
});

test('mutant ids are unique', () => {
  const ids = mutants.map(({ id }) => id);
  expect(ids.filter((id, i) => ids.indexOf(id) !== i)).toEqual([]);
});

function problemOf(mutant: Mutant): string | undefined {
  if (!existsSync(join(root, mutant.test))) return `mutant ${mutant.id}: there is no ${mutant.test}`;
  try {
    mutated(mutant, readFileSync(join(root, mutant.file), 'utf8'));
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
