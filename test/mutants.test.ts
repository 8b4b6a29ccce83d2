/**
 * Checks that each mutant and planted bug still applies. After changing code that one of them
 * quotes, update it in test/mutants or test/planted.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { mutants } from './mutants/all.ts';
import { checkApplies, type Mutation } from './mutants/mutant.ts';
import { loadSets } from './planted/planted-bug.ts';

const root = fileURLToPath(new URL('..', import.meta.url));
const planted = [...(await loadSets(root)).values()].flat();

test.each([
  ['mutant', mutants],
  ['planted bug', planted],
])('each %s has a unique id and matches exactly one place in the sources', (_, mutations) => {
  const ids = mutations.map(({ id }) => id);
  expect(ids.length).toBeGreaterThan(0);
  expect(ids.filter((id, i) => ids.indexOf(id) !== i)).toEqual([]);
  expect(mutations.flatMap(problemsOf)).toEqual([]);
});

test('each mutant names a test that exists', () => {
  expect(mutants.filter(({ test }) => !existsSync(join(root, test))).map(({ id }) => id)).toEqual([]);
});

function problemsOf(mutation: Mutation): string[] {
  try {
    checkApplies(root, mutation);
    return [];
  } catch (error) {
    return [(error as Error).message];
  }
}
