/** Checks that each bug still applies. After changing code that one of them quotes, update it in catalog/. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../support/root.ts';
import { type Bug, checkApplies } from './bug.ts';
import { areas, bugs, selectBugs } from './catalog.ts';

const idsOf = (some: readonly Bug[]): string[] => some.map(({ id }) => id);

test('each bug has a unique id and matches exactly one place in the sources', () => {
  const names = [...areas.keys(), ...idsOf(bugs)];
  expect(bugs.length).toBeGreaterThan(0);
  expect(names.filter((name, i) => names.indexOf(name) !== i)).toEqual([]);
  expect(bugs.flatMap(problemsOf)).toEqual([]);
});

test('each bug has a detector, and its test exists', () => {
  expect(idsOf(bugs.filter(({ test, violates }) => (test ?? violates) === undefined))).toEqual([]);
  expect(idsOf(bugs.filter(({ test }) => test !== undefined && !existsSync(join(root, test))))).toEqual([]);
});

test('each file of the catalog is an area', () => {
  const files = readdirSync(join(import.meta.dirname, 'catalog'));
  expect([...areas.keys()].map((name) => `${name}.ts`).sort()).toEqual(files.sort());
});

test('selects the independent bugs only by name', () => {
  const byDefault = selectBugs([], () => true);
  expect(bugs.filter((bug) => !byDefault.includes(bug))).toEqual(selectBugs(['independent'], () => true));
});

test('selects a bug by its id for any detector, and rejects a name that selects nothing', () => {
  expect(idsOf(selectBugs(['second-vote', 'second-vote'], () => false))).toEqual(['second-vote']);
  expect(() => selectBugs(['raft'], () => false)).toThrow('no bugs for this detector');
  expect(() => selectBugs(['rat'], () => true)).toThrow('unknown bug or area rat');
});

function problemsOf(bug: Bug): string[] {
  try {
    checkApplies(root, bug);
    return [];
  } catch (error) {
    return [(error as Error).message];
  }
}
