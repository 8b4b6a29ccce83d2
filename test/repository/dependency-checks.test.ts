/** Dependency updates and the vulnerability check must cover every library that reaches users. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../support/root.ts';

interface Manifest {
  readonly dependencies?: Record<string, string>;
  readonly optionalDependencies?: Record<string, string>;
  readonly devDependencies?: Record<string, string>;
}

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const { librariesInside } = await import(join(root, 'scripts', 'libraries.mjs'));
const manifests: Record<string, Manifest> = JSON.parse(read('package-lock.json')).packages;
const published = manifests['']!;
const installed = Object.keys({ ...published.dependencies, ...published.optionalDependencies });
/** The dashboard bundles diff and preact. */
const shipped: string[] = [...librariesInside, ...installed, 'diff', 'preact'];
const versionIn = (manifest: Manifest, name: string): string | undefined =>
  manifest.dependencies?.[name] ?? manifest.optionalDependencies?.[name] ?? manifest.devDependencies?.[name];

test.each(shipped)('the audited workspaces depend on the shipped version of %s', (name) => {
  const audited = Object.entries(manifests).filter(([path]) => /^packages\/[^/]+$/.test(path));
  const versions = new Set(audited.flatMap(([, manifest]) => versionIn(manifest, name) ?? []));
  expect([...versions]).toEqual([versionIn(published, name) ?? expect.any(String)]);
});

test('Dependabot updates each shipped library separately from the tools', () => {
  const [npm] = parse(read('.github/dependabot.yml')).updates;
  expect(npm.groups.tools['exclude-patterns']).toEqual(shipped.toSorted());
});
