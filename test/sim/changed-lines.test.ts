import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { changedLines } from './changed-lines.ts';

const root = mkdtempSync(join(tmpdir(), 'quorate-changed-'));
const source = 'packages/p/src';
const git = (...args: string[]) =>
  execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], {
    cwd: root,
    stdio: 'pipe',
  });

/** Writes one line for each letter. */
function write(file: string, letters: string): void {
  writeFileSync(join(root, source, file), [...letters].map((letter) => `${letter.repeat(40)}\n`).join(''));
}

function commit(): void {
  git('add', '.');
  git('commit', '--no-gpg-sign', '--message', 'change');
}

beforeAll(() => {
  mkdirSync(join(root, source), { recursive: true });
  git('init');
  write('old.ts', 'abcdefgh');
  commit();
  write('old.ts', 'aXbcYZdefgh');
  write('deleted.ts', 'uvw');
  commit();
  git('mv', `${source}/old.ts`, `${source}/new.ts`);
  git('rm', `${source}/deleted.ts`);
  write('new.ts', '12aXbc3Zdegh');
  write('untracked.ts', 'mn');
  write('untracked.test.ts', 'mn');
});
afterAll(() => rmSync(root, { recursive: true }));

test('a commit is compared with the working tree, including deleted lines and untracked files', () => {
  expect(Object.fromEntries(changedLines(root, 'HEAD'))).toEqual({
    [`${source}/new.ts`]: [1, 2, 7, 11],
    [`${source}/untracked.ts`]: [1, 2],
  });
});

test('the lines of a range follow later renames and insertions, unless they changed again', () => {
  expect(Object.fromEntries(changedLines(root, 'HEAD~1..HEAD'))).toEqual({ [`${source}/new.ts`]: [4, 8] });
});

test('rejects an unknown commit', () => {
  expect(() => changedLines(root, 'nothing')).toThrow(/bad revision 'nothing'/);
});
