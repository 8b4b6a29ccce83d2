/**
 * Builds all packages. It generates codecs from the .proto files, runs tsc to check types and emit
 * declarations, and bundles each package and each executable. Bundling shortens startup: Node.js
 * takes almost 1 ms to load a module, and kvd has about 240. Third-party libraries stay external.
 *
 * `--product-only` skips the type check, the tests and the benchmarks, which take most of the time.
 */
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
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
import { bundlePrograms, inOneFile, isThirdParty, isWorkspace, programInputs } from './programs.mjs';
import { recipeNames } from './recipes.mjs';
import { shrinkableLimits } from './shrinkable-limits.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packages = join(root, 'packages');
// Git leaves the ignored build output of a removed package behind, so check for a manifest.
const packageNames = readdirSync(packages).filter((name) => existsSync(join(packages, name, 'package.json')));
const programNames = ['kvd', 'kvctl'];

linkNewPackages();
const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
const scope = process.argv.includes('--product-only')
  ? ['--noCheck', ...packageNames.map((name) => join(packages, name))]
  : [];
const { status } = spawnSync(process.execPath, [compiler, '-b', ...scope], { cwd: root, stdio: 'inherit' });
if (status !== 0) process.exit(1);
await Promise.all(packageNames.map((name) => bundle(join(packages, name))));
await Promise.all(programNames.map((name) => updateProgram(name)));
forwardFromRoot();

/** Links new workspace packages into node_modules, so that a pull needs no reinstall. */
function linkNewPackages() {
  for (const directory of packageNames) {
    const { name } = JSON.parse(readFileSync(join(packages, directory, 'package.json'), 'utf8'));
    const link = join(root, 'node_modules', name);
    if (existsSync(link)) continue;
    // A package that moved to another directory leaves a dangling link.
    rmSync(link, { force: true });
    // On Windows, a junction can be created without administrator rights.
    symlinkSync(relative(dirname(link), join(packages, directory)), link, 'junction');
  }
}

/**
 * The repository root is also the `quorate` package. Writes entry points that re-export the current
 * build, so that code inside the checkout can import `quorate`, and npx can run its executables.
 */
function forwardFromRoot() {
  const output = join(root, 'dist');
  mkdirSync(join(output, 'bin'), { recursive: true });
  mkdirSync(join(output, 'parts'), { recursive: true });
  const modules = { quorate: 'quorate/dist/index.js', client: 'quorate/dist/client.js', grpc: 'quorate/dist/grpc.js' };
  for (const part of recipeNames()) modules[`parts/${part}`] = `recipes/dist/${part}.js`;
  for (const [name, module] of Object.entries(modules)) {
    const target = join(output, `${name}.js`);
    const path = withSlashes(relative(dirname(target), join(packages, module)));
    writeFileSync(target, `export * from '${path}';\n`);
  }
  for (const name of programNames) {
    const launcher = `#!/usr/bin/env node\nrequire('../../packages/${name}/bin/${name}.js');\n`;
    writeFileSync(join(output, 'bin', `${name}.cjs`), launcher, { mode: 0o755 });
  }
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
    // The simulator runs these bundles. Users get those of package.mjs.
    plugins: [shrinkableLimits],
    output: { dir: output, sourcemap: true, comments: false, chunkFileNames: '[name].js' },
    logLevel: 'warn',
  });
}

/** Rebundles an executable if the source of any package has changed. */
async function updateProgram(name) {
  const directory = join(packages, name, 'dist');
  const dashboard = join(packages, 'dashboard', 'dist', dashboardModule);
  const inputs = [...programInputs, dashboard, ...allSources()];
  if (!isNewer(join(directory, 'program.cjs'), inputs)) {
    const input = { program: join(packages, name, 'src', 'main.ts') };
    // The profiler needs source maps to attribute time to packages.
    await bundlePrograms(input, directory, { ...inOneFile, output: { sourcemap: 'hidden' } });
  }
  // Some scripts start the executable as dist/main.js.
  writeFileSync(join(directory, 'main.js'), `import '../bin/${name}.js';\n`);
}

/** Converts a path to forward slashes, which module specifiers use even on Windows. */
function withSlashes(path) {
  return path.replaceAll(sep, '/');
}

function allSources() {
  return packageNames.flatMap((name) => {
    const source = join(packages, name, 'src');
    const files = readdirSync(source, { recursive: true });
    return files.filter((file) => file.endsWith('.ts')).map((file) => join(source, file));
  });
}

function isNewer(output, inputs) {
  if (!existsSync(output)) return false;
  const { mtimeMs } = statSync(output);
  return inputs.every((input) => statSync(input).mtimeMs < mtimeMs);
}
