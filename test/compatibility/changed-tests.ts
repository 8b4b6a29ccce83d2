/**
 * Finds the test files of a release that differ from today's. The others need not run twice. A file
 * also differs if one of its fakes, support files, pages or examples does.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { root } from '../support/root.ts';
import { takenFromRelease } from './checkout.ts';

/** Compares `commit` with the working tree, so uncommitted changes count. Throws if git or the commit is missing. */
export function changedTests(commit: string, files: readonly string[], repository: string = root): string[] {
  const args = ['diff', '--name-only', '--no-renames', '--diff-filter=a', '-z', commit, '--'];
  const paths = execFileSync('git', args, { cwd: repository, encoding: 'utf8' }).split('\0');
  const changed = new Set(paths.filter((path) => takenFromRelease.test(path)));
  return files.filter((file) => usesAny(file, changed, repository));
}

/** Follows today's files, which are also the release's until the first changed one. */
function usesAny(file: string, changed: ReadonlySet<string>, repository: string): boolean {
  const changedNames = new Set([...changed].map(nameOf));
  const used = new Set([file]);
  for (const path of used) {
    if (changed.has(path)) return true;
    // A test may name a file that it generates.
    if (path !== file && !existsSync(join(repository, path))) continue;
    const text = readFileSync(join(repository, path), 'utf8');
    if (text.includes("'@quorate/client/testing'")) used.add('packages/client/src/testing/index.ts');
    for (const [literal] of text.matchAll(/(?<=['"`])(?:[\w./-]+\.(?:ts|mjs|md)|examples(?:\/[\w./-]*)?)(?=['"`])/g)) {
      if (literal.startsWith('.')) {
        const target = posix.join(posix.dirname(path), literal);
        if (takenFromRelease.test(target)) used.add(target);
      } else if (changedNames.has(nameOf(literal))) return true;
    }
  }
  return false;
}

/** Identifies a file whose path a test assembles at run time. All examples count as one. */
function nameOf(path: string): string {
  return path.startsWith('examples') ? 'examples' : posix.basename(path);
}
