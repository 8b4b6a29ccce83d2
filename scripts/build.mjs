/**
 * Builds the checkout. It generates codecs from the .proto files, runs tsc to check types and emit
 * declarations, and writes two kinds of bundles:
 *
 * - The root `dist` is the npm package. End-to-end tests, benchmarks and the executables run it.
 * - Each workspace package's `dist` serves the simulator, and tests that use internal modules as tools.
 *
 * `--product-only` skips the type check, the tests and the benchmarks, which take most of the time.
 */
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import '../packages/proto/scripts/generate.mjs';
import { bundleDashboard, dashboardModule } from './dashboard.mjs';
import { isThirdParty, isWorkspace } from './programs.mjs';
import { recipeNames } from './recipes.mjs';
import { shrinkableLimits } from './shrinkable-limits.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packages = join(root, 'packages');
// Git leaves the ignored build output of a removed package behind, so check for a manifest.
const packageNames = readdirSync(packages).filter((name) => existsSync(join(packages, name, 'package.json')));
const directories = packageNames.map((name) => join(packages, name));
const isProductOnly = process.argv.includes('--product-only');

for (const directory of [root, ...directories]) link(directory);
compile(...(isProductOnly ? ['--noCheck'] : []), ...directories);
await Promise.all(directories.map(bundle));
// The marker is written last, so that an interrupted build is repeated.
const marker = join(root, 'dist', '.complete');
if (!isNewer(marker, packageInputs())) {
  await import('./package.mjs');
  writeFileSync(marker, '');
}
// These compile against the package's declarations.
if (!isProductOnly) compile('test', 'bench');

/**
 * Links a package into node_modules. npm does not link the root, which tests and benchmarks import
 * as `quorate`. A new workspace package needs no reinstall either.
 */
function link(directory) {
  const { name } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const path = join(root, 'node_modules', name);
  if (existsSync(path) && realpathSync(path) === realpathSync(directory)) return;
  rmSync(path, { force: true });
  // On Windows, a junction can be created without administrator rights.
  symlinkSync(relative(dirname(path), directory), path, 'junction');
}

function compile(...args) {
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  const { status } = spawnSync(process.execPath, [compiler, '-b', ...args], { cwd: root, stdio: 'inherit' });
  if (status !== 0) process.exit(1);
}

async function bundle(directory) {
  const source = join(directory, 'src');
  const output = join(directory, 'dist');
  const files = readdirSync(source, { recursive: true })
    .filter((file) => /\.(?:tsx?|html|css|svg)$/.test(file))
    .map(withSlashes);
  // The entry points are the manifest's exports, plus the child programs that tests spawn.
  const { exports = {} } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const exported = Object.values(exports).flatMap((paths) => {
    const file = paths.default?.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts');
    return file === '*.ts' ? recipeNames().map((part) => `${part}.ts`) : [file];
  });
  const isPage = existsSync(join(source, 'index.html'));
  const first = join(output, isPage ? dashboardModule : (exported[0]?.replace(/\.ts$/, '.js') ?? 'index.js'));
  // The dashboard's bundle also contains code from other packages.
  const inputs = [...files.map((file) => join(source, file)), ...(isPage ? allSources() : [])];
  if (isNewer(first, [fileURLToPath(import.meta.url), join(root, 'scripts', 'shrinkable-limits.mjs'), ...inputs]))
    return;
  if (isPage) {
    await bundleDashboard(directory);
    return;
  }
  const isProgram = (file) => /^testing\/.*-child\.ts$/.test(file);
  const entries = files.filter((file) => exported.includes(file) || isProgram(file));
  await build({
    input: Object.fromEntries(entries.map((file) => [file.slice(0, -'.ts'.length), join(source, file)])),
    platform: 'node',
    external: (id) => isThirdParty(id) || isWorkspace(id),
    plugins: [shrinkableLimits],
    output: { dir: output, sourcemap: true, comments: false, chunkFileNames: '[name].js' },
    logLevel: 'warn',
  });
}

/** Returns the files whose changes make the root `dist` outdated. */
function packageInputs() {
  const scripts = readdirSync(join(root, 'scripts')).filter((file) => file.endsWith('.mjs'));
  return [
    ...allSources(),
    // A deleted file changes only its directory.
    ...new Set(allSources().map((file) => dirname(file))),
    ...scripts.map((file) => join(root, 'scripts', file)),
    ...[root, ...directories].map((directory) => join(directory, 'package.json')),
    ...['kvd', 'kvctl'].map((name) => join(packages, name, 'bin', `${name}.js`)),
    join(packages, 'dashboard', 'dist', dashboardModule),
    join(root, 'package-lock.json'),
  ];
}

/** Converts a path to forward slashes, which module specifiers use even on Windows. */
function withSlashes(path) {
  return path.replaceAll(sep, '/');
}

function allSources() {
  return packageNames.flatMap((name) => {
    const source = join(packages, name, 'src');
    const files = readdirSync(source, { recursive: true });
    return files.filter((file) => /(?<!\.test)\.ts$/.test(file)).map((file) => join(source, file));
  });
}

function isNewer(output, inputs) {
  if (!existsSync(output)) return false;
  const { mtimeMs } = statSync(output);
  return inputs.every((input) => statSync(input).mtimeMs < mtimeMs);
}
