/**
 * Installs a tarball or a Git URL of the package in a temporary project, and runs the README's program
 * and check-recovery.mjs there. It needs only Node.js and npm, so that it also runs on macOS and
 * Windows.
 *
 *   node scripts/check-install.mjs quorate-*.tgz
 */
import assert from 'node:assert/strict';
import { execFileSync, execSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';

if (process.argv.length !== 3) {
  console.error('usage: node scripts/check-install.mjs TARBALL|GIT_URL');
  process.exit(2);
}
const source = process.argv[2];
const cwd = mkdtempSync(join(tmpdir(), 'quorate-'));
try {
  const quorate = existsSync(source) ? `file:${resolve(source)}` : source;
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ dependencies: { quorate } }));
  // On Windows, npm is a batch file that needs a shell.
  execSync('npm install --no-audit --no-fund', { cwd, stdio: 'inherit' });
  writeFileSync(join(cwd, 'app.mjs'), readmeProgram());
  for (const directory of ['a new', 'an existing']) {
    const output = execFileSync(process.execPath, ['app.mjs'], { cwd, encoding: 'utf8', timeout: 60_000 });
    assert.equal(output, 'hello\ngreeting is now hello again\n');
    console.log(`the README's program works on ${process.platform} with ${directory} data directory`);
  }
  copyFileSync(new URL('check-recovery.mjs', import.meta.url), join(cwd, 'check-recovery.mjs'));
  execFileSync(process.execPath, ['check-recovery.mjs'], { cwd, stdio: 'inherit', timeout: 300_000 });
} finally {
  rmSync(cwd, { recursive: true, force: true, maxRetries: 5 });
}

/** Returns the first program of the installed README. */
function readmeProgram() {
  const readme = readFileSync(join(cwd, 'node_modules', 'quorate', 'README.md'), 'utf8');
  const [, program] = /^```js$([\s\S]*?)^```$/m.exec(readme);
  return program;
}
