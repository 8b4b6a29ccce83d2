import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { warnOfBuildOutput } from './build-output.ts';

function projectWith(...files: string[]): string {
  const project = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-project-')));
  onTestFinished(() => rmSync(project, { recursive: true }));
  for (const file of files) {
    mkdirSync(dirname(join(project, file)), { recursive: true });
    writeFileSync(join(project, file), '');
  }
  return project;
}

function frameworksOf(project: string, dataDir: string): unknown[] {
  const frameworks: unknown[] = [];
  warnOfBuildOutput(join(project, dataDir), { warn: (_, fields) => void frameworks.push(fields?.['framework']) });
  return frameworks;
}

test.each([
  ['.next/standalone/data', 'package.json', 'Next.js'],
  ['out/standalone/data', 'out/required-server-files.json', 'Next.js'],
  ['.output/server/data', '.output/nitro.json', 'Nuxt'],
  ['build/data', 'svelte.config.js', 'SvelteKit'],
  ['dist/a/b', 'nest-cli.json', 'NestJS'],
])('warns of %s in a project with %s', (dataDir, file, framework) => {
  expect(frameworksOf(projectWith(file), dataDir)).toEqual([framework]);
});

test.each([
  ['data', '.next/required-server-files.json'],
  ['data', 'nest-cli.json'],
  ['dist/data', 'package.json'],
  ['.output/data', 'package.json'],
  ['file/data', 'file'],
])('accepts %s in a project with %s', (dataDir, file) => {
  expect(frameworksOf(projectWith(file), dataDir)).toEqual([]);
});

test('follows symbolic links into and out of the output', () => {
  const project = projectWith('.next/BUILD_ID', 'volume/file');
  symlinkSync(join(project, 'volume'), join(project, '.next', 'data'));
  symlinkSync(join(project, '.next'), join(project, 'current'));
  expect(frameworksOf(project, '.next/data/store')).toEqual([]);
  expect(frameworksOf(project, 'current/store')).toEqual(['Next.js']);
});
