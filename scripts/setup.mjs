/**
 * Prepares a checkout: installs the dependencies in the lock file and builds the sources. Every npm
 * script runs it first, and it is silent if everything is up to date.
 *
 * `--product-only` installs and builds only what the package needs, without the tools for tests,
 * benchmarks and docs. `--install-only` skips the build.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const nodeMin = [20, 19];
const options = process.argv.slice(2);
const { packages: locked } = readJson('package-lock.json');

checkNode();
// `npm ci` removes whatever it does not install, so a checkout that has the tools keeps them.
const needsTools = !options.includes('--product-only') || isPresent('', '@quorate/test');
if (!isInstalled()) install();
if (!options.includes('--install-only')) {
  if (!existsSync(join(root, 'dist'))) log('building');
  run(process.execPath, join(root, 'scripts', 'build.mjs'), ...options);
}

function checkNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major > nodeMin[0] || (major === nodeMin[0] && minor >= nodeMin[1])) return;
  fail(`Node.js ${nodeMin.join('.')} or newer is required, but this is ${process.version}`);
}

/** Returns whether the required workspaces have their dependencies, and no package is outdated. */
function isInstalled() {
  // npm writes this file at the end of every installation.
  if (!existsSync(join(root, 'node_modules', '.package-lock.json'))) return false;
  return Object.entries(locked).every(([path, { version, link, dependencies, devDependencies }]) => {
    if (path.includes('node_modules/')) {
      const manifest = join(path, 'package.json');
      return link || !existsSync(join(root, manifest)) || readJson(manifest).version === version;
    }
    const isRequired = needsTools || path === '' || path.startsWith('packages/');
    return !isRequired || Object.keys({ ...dependencies, ...devDependencies }).every((name) => isPresent(path, name));
  });
}

function isPresent(workspace, name) {
  return [workspace, ''].some((directory) => existsSync(join(root, directory, 'node_modules', name)));
}

function readJson(path) {
  return JSON.parse(readFileSync(join(root, path), 'utf8'));
}

function install() {
  log(`installing ${needsTools ? 'all dependencies' : 'the dependencies of the product'} (npm ci)`);
  const scope = ['--workspaces', '--include-workspace-root', ...(needsTools ? [] : ['--workspace=packages'])];
  // npm passes options such as `--dry-run` and `--omit` to nested commands, and NODE_ENV=production
  // omits the build tools, so override those.
  const overrides = ['--no-dry-run', '--include=dev', '--include=optional', '--include=peer'];
  run(...npm('ci', ...scope, ...overrides, '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'));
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
