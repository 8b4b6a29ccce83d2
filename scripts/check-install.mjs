/**
 * Installs a tarball or a Git URL of the package in a temporary project, and runs the README's programs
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
  const outputs = ['hello\n', "sent a receipt for 30\n[ '1', { customer: 'ada', total: 30 } ]\n"];
  for (const directory of ['a new', 'an existing']) {
    for (const [i, expected] of outputs.entries()) {
      writeFileSync(join(cwd, 'app.mjs'), readmeProgram(i));
      assert.equal(execFileSync(process.execPath, ['app.mjs'], { cwd, encoding: 'utf8', timeout: 60_000 }), expected);
    }
    console.log(`the README's programs work on ${process.platform} with ${directory} data directory`);
  }
  copyFileSync(new URL('check-recovery.mjs', import.meta.url), join(cwd, 'check-recovery.mjs'));
  execFileSync(process.execPath, ['check-recovery.mjs'], { cwd, stdio: 'inherit', timeout: 300_000 });
} finally {
  rmSync(cwd, { recursive: true, force: true, maxRetries: 5 });
}

/** Returns a program of the installed README. */
function readmeProgram(index) {
  const readme = readFileSync(join(cwd, 'node_modules', 'quorate', 'README.md'), 'utf8');
  return [...readme.matchAll(/^```js$([\s\S]*?)^```$/gm)][index][1];
}
