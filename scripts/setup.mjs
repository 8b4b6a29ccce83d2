/**
 * Prepares a checkout: installs the dependencies in the lock file and builds the sources. It runs
 * before `npm start`, `npm test` and `npm pack`, and is silent if everything is up to date. Its
 * arguments go to build.mjs.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const nodeMin = [20, 19];

checkNode();
if (mustInstall()) {
  log('installing dependencies (npm ci)');
  // `npm pack --dry-run` passes its options to nested npm commands, and NODE_ENV=production
  // omits the build tools, so override both.
  run(...npm('ci', '--no-dry-run', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'));
}
if (!existsSync(join(root, 'dist'))) log('building');
run(process.execPath, join(root, 'scripts', 'build.mjs'), ...process.argv.slice(2));

function checkNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major > nodeMin[0] || (major === nodeMin[0] && minor >= nodeMin[1])) return;
  fail(`Node.js ${nodeMin.join('.')} or newer is required, but this is ${process.version}`);
}

/** npm writes node_modules/.package-lock.json at the end of every installation. */
function mustInstall() {
  const installed = join(root, 'node_modules', '.package-lock.json');
  return !existsSync(installed) || statSync(join(root, 'package-lock.json')).mtimeMs > statSync(installed).mtimeMs;
}

/** Returns a command for the npm that started this script, or else for the one on the PATH. */
function npm(...args) {
  const script = process.env.npm_execpath;
  if (script?.endsWith('.js')) return [process.execPath, script, ...args];
  // On Windows, npm is a batch file that needs a shell.
  return process.platform === 'win32' ? ['cmd', '/c', 'npm', ...args] : ['npm', ...args];
}

function run(program, ...args) {
  const { status, error } = spawnSync(program, args, { cwd: root, stdio: 'inherit' });
  if (error !== undefined) fail(`${program}: ${error.message}`);
  if (status !== 0) fail(`"${[program, ...args].join(' ')}" exited with code ${status}`);
}

function log(text) {
  console.log(`setup: ${text}`);
}

function fail(text) {
  console.error(`setup: ${text}`);
  process.exit(1);
}
