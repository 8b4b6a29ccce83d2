/**
 * Checks that docs/api matches what `npm run api` generates. That command fails for an undocumented
 * export.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { root } from '../../support/root.ts';

function pagesIn(directory: string): Record<string, string> {
  return Object.fromEntries(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name), 'utf8')]));
}

test('the reference is complete and up to date: if not, run "npm run api"', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-api-'));
  try {
    const command = ['run', 'api', '--ignore-scripts', '--', '--out', directory];
    await promisify(execFile)('npm', command, { cwd: root });
    expect(pagesIn(join(root, 'docs', 'api'))).toEqual(pagesIn(directory));
  } finally {
    rmSync(directory, { recursive: true });
  }
});
