/**
 * Assembles a directory in which a release's tests and manual surround the current build. It has
 * none of that release's implementation, so its tests cannot pass against their own code.
 */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Release } from './releases.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
/** Matches the tests, their fakes and support files, and the pages and examples that they read. */
export const takenFromRelease: RegExp =
  /^README\.md$|^(?:docs|examples)\/|^test\/.*\.(?:ts|mjs)$|^packages\/\w+\/src\/(?:.*\.test\.ts$|(?:.*\/)?testing\/)/;
const takenFromBuild = ['node_modules', 'dist', 'proto', 'packages/kvd/bin', 'packages/kvctl/bin'];

/** Throws if git or the commit is missing. */
export function assemble({ commit, renamed }: Release, directory: string): void {
  const env = { ...process.env, GIT_INDEX_FILE: join(directory, 'git-index') };
  const git = (args: string[], input = ''): string => execFileSync('git', args, { cwd: root, env, input }).toString();
  try {
    git(['read-tree', commit]);
  } catch (cause) {
    throw new Error(`cannot read commit ${commit}; in a shallow clone, run \`git fetch --unshallow\``, { cause });
  }
  const paths = git(['ls-files', '-z']).split('\0');
  const taken = paths.filter((path) => takenFromRelease.test(path));
  git(['checkout-index', '--stdin', '-z', `--prefix=${directory}/`], taken.join('\0'));
  for (const path of taken.filter((one) => /\.(?:ts|md)$/.test(one))) {
    const rename = (text: string, [from, to]: [string, string]): string => text.replaceAll(from, to);
    const text = Object.entries(renamed).reduce(rename, readFileSync(join(directory, path), 'utf8'));
    writeFileSync(join(directory, path), withCurrentNames(path, text));
  }
  for (const path of takenFromBuild) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    symlinkSync(join(root, path), join(directory, path), 'junction');
  }
  copyFileSync(join(root, 'package.json'), join(directory, 'package.json'));
  for (const path of paths.filter((one) => !takenFromRelease.test(one))) {
    const entries = entryPointsFor(path);
    if (entries.length === 0) continue;
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), entries.map((entry) => `export * from '${entry}';\n`).join(''));
  }
}

/** End-to-end tests get the published package. Unit tests use internal modules, so they get the workspaces. */
function withCurrentNames(path: string, text: string): string {
  if (path.startsWith('packages/')) return text.replace(/(?<=from ')quorate(?=['/])/g, '@quorate/quorate');
  return text.replaceAll("'@quorate/client'", "'quorate/client'").replaceAll("'@quorate/recipes/", "'quorate/");
}

/** Returns the current modules that stand in for a source file that tests import by its path. */
function entryPointsFor(path: string): string[] {
  const [, name, file] = /^packages\/(\w+)\/src\/(.*)\.ts$/.exec(path) ?? [];
  // The client's fake network is built on its internal exports.
  if (name === 'client') return ['@quorate/client', '@quorate/client/internal'];
  if (name === 'quorate') return [file === 'grpc' ? '@quorate/quorate/grpc' : '@quorate/quorate'];
  if (name === 'recipes' || name === 'parts') return [`@quorate/recipes/${file!.split('/')[0]}`];
  return [];
}
