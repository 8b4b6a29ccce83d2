/** Finds the unit test files that could execute a source file. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';

/** Returns the tests of the packages of `files`, of the packages that depend on those, and of the adapters. */
export function unitTestsFor(root: string, files: readonly string[]): string[] {
  const directories = new Set(files.map((file) => file.split('/').slice(0, 2).join('/')));
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')) as {
    packages: Record<string, { resolved?: string; dependencies?: object }>;
  };
  // Iterating over a set also visits the elements that the loop adds.
  for (const directory of directories)
    for (const [other, { dependencies = {} }] of Object.entries(packages)) {
      const usesIt = Object.keys(dependencies).some((name) => packages[`node_modules/${name}`]?.resolved === directory);
      if (usesIt && other.startsWith('packages/')) directories.add(other);
    }
  const folders = [...directories].map((directory) => `${directory}/src`);
  return [...folders, ...(files.length > 0 ? ['test/adapters'] : [])].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.test.ts'))
      .map((file) => `${folder}/${file.replaceAll(sep, '/')}`),
  );
}

/** Orders tests by how much of their path they share with `file`. */
export function nearestFirst(tests: readonly string[], file: string): string[] {
  const sharedLength = (test: string): number => [...test].findIndex((character, i) => character !== file[i]);
  return tests.toSorted((a, b) => sharedLength(b) - sharedLength(a));
}
