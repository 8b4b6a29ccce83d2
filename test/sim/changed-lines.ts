/** Asks Git which lines of the packages' sources have changed. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Line numbers in the working tree, from 1, by path relative to the repository root. */
export type Lines = ReadonlyMap<string, readonly number[]>;

interface FileDiff {
  readonly oldPath: string;
  readonly newPath: string;
  readonly hunks: { oldStart: number; oldCount: number; newStart: number; newCount: number }[];
}

/**
 * `revisions` is a commit, which is compared with the working tree and its untracked files, or a
 * range `A..B`, of whose lines those count that have not changed again since `B`. A deletion counts
 * as a change to the line that follows it.
 */
export function changedLines(root: string, revisions: string): Lines {
  const [from, to] = revisions.split('..') as [string, string?];
  const lines = new Map<string, number[]>();
  const later = to === undefined ? [] : diff(root, [to || 'HEAD']);
  for (const { newPath, hunks } of diff(root, to === undefined ? [from] : [from, to || 'HEAD'])) {
    const added = hunks.flatMap(({ newStart, newCount }) => sequence(newStart, Math.max(newCount, 1)));
    const since = later.find(({ oldPath }) => oldPath === newPath);
    lines.set(since?.newPath ?? newPath, since === undefined ? added : added.flatMap((line) => moved(line, since)));
  }
  if (to === undefined) {
    const untracked = git(root, 'ls-files', '--others', '--exclude-standard', '--', 'packages').split('\n');
    for (const file of untracked.filter(isSource))
      lines.set(file, sequence(1, readFileSync(join(root, file), 'utf8').trimEnd().split('\n').length));
  }
  return new Map([...lines].filter(([file, numbers]) => isSource(file) && numbers.length > 0));
}

/** Whether a path is a TypeScript source of a package, as opposed to a test or its helpers. */
export function isSource(path: string): boolean {
  return /^packages\/[^/]+\/src\/.*\.ts$/.test(path) && !/\.(?:test|d)\.ts$|\/testing\//.test(path);
}

function diff(root: string, revisions: readonly string[]): FileDiff[] {
  const flags = ['--unified=0', '--find-renames', '--no-prefix', '--no-color', '--no-ext-diff', '--end-of-options'];
  return git(root, 'diff', ...flags, ...revisions, '--', 'packages')
    .split(/^diff --git .*\n/m)
    .map((text) => ({
      oldPath: /^(?:rename from|---) (.*)/m.exec(text)?.[1] ?? '',
      newPath: /^(?:rename to|\+\+\+) (.*)/m.exec(text)?.[1] ?? '',
      hunks: [...text.matchAll(/^@@ -(\d+)(?:,(\d+))? \+(\d+)(?:,(\d+))? @@/gm)].map((match) => {
        const [oldCount, newCount] = [Number(match[2] ?? 1), Number(match[4] ?? 1)];
        // Git numbers an empty side by the line before it.
        const oldStart = Number(match[1]) + (oldCount === 0 ? 1 : 0);
        return { oldStart, oldCount, newStart: Number(match[3]) + (newCount === 0 ? 1 : 0), newCount };
      }),
    }));
}

/** Returns the new number of a line, or nothing if the diff replaces it. */
function moved(line: number, { hunks }: FileDiff): number[] {
  const last = hunks.findLast(({ oldStart }) => oldStart <= line);
  if (last === undefined) return [line];
  const distance = line - (last.oldStart + last.oldCount);
  return distance < 0 ? [] : [last.newStart + last.newCount + distance];
}

function sequence(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, i) => first + i);
}

function git(root: string, ...args: readonly string[]): string {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 28, stdio: 'pipe' });
}
