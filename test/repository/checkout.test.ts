/** A checkout must be the same on every platform. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../support/root.ts';

test('keeps LF and binary files intact with the default settings of Git for Windows', needs('git'), () => {
  const cwd = mkdtempSync(join(tmpdir(), 'quorate-checkout-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const git = (...args: string[]): unknown =>
    execFileSync('git', ['-c', 'core.autocrlf=true', ...args], { cwd, stdio: 'pipe' });
  const files = { 'backup.sh': 'set -e\n', 'page.md': '# Title\n', 'image.png': '\0\r\n\n' };
  copyFileSync(join(root, '.gitattributes'), join(cwd, '.gitattributes'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  git('init');
  git('add', '.');
  git('checkout-index', '--all', '--prefix=copy/');
  const copies = Object.keys(files).map((name) => [name, readFileSync(join(cwd, 'copy', name), 'utf8')]);
  expect(Object.fromEntries(copies)).toEqual(files);
});
