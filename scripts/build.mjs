/**
 * Builds all packages: codecs are generated from the .proto files, the compiler checks them and writes their declarations, the bundler makes
 * each package one module, and each program one file (programs.mjs). To load a module costs Node
 * most of a millisecond, and kvd is made of 240. Libraries stay outside.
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
import { bundlePrograms, inOneFile, isThirdParty, programInputs } from './programs.mjs';
import { recipeNames } from './recipes.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packages = join(root, 'packages');
// Git leaves the ignored build output of a removed package behind, so check for a manifest.
const packageNames = readdirSync(packages).filter((name) => existsSync(join(packages, name, 'package.json')));

linkNewPackages();
const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
const { status } = spawnSync(process.execPath, [compiler, '-b'], { cwd: root, stdio: 'inherit' });
if (status !== 0) process.exit(1);
await Promise.all(packageNames.map((name) => bundle(join(packages, name))));
await Promise.all(['kvd', 'kvctl'].map((name) => updateProgram(name)));
forwardFromRoot();

/** A package that came with a pull is found without another installation. */
function linkNewPackages() {
  for (const directory of packageNames) {
    const { name } = JSON.parse(readFileSync(join(packages, directory, 'package.json'), 'utf8'));
    const link = join(root, 'node_modules', name);
    if (existsSync(link)) continue;
    // A package that moved to another directory leaves a dangling link.
    rmSync(link, { force: true });
    // On Windows a junction, for which nobody needs rights.
    symlinkSync(relative(dirname(link), join(packages, directory)), link, 'junction');
  }
}

/**
 * The checkout is the package `quorate` too, so a program that runs in it imports that: it is given
 * what was just built.
 */
function forwardFromRoot() {
  const output = join(root, 'dist');
  mkdirSync(output, { recursive: true });
  mkdirSync(join(output, 'parts'), { recursive: true });
  const modules = { quorate: 'quorate/dist/index.js', client: 'quorate/dist/client.js' };
  for (const part of recipeNames()) modules[`parts/${part}`] = `recipes/dist/${part}.js`;
  for (const [name, module] of Object.entries(modules)) {
    const target = join(output, `${name}.js`);
    const path = withSlashes(relative(dirname(target), join(packages, module)));
    writeFileSync(target, `export * from '${path}';\n`);
  }
}

async function bundle(directory) {
  const source = join(directory, 'src');
  const output = join(directory, 'dist');
  const files = readdirSync(source, { recursive: true })
    .filter((file) => /\.(?:tsx?|html|css|svg)$/.test(file))
    .map(withSlashes);
  // The manifest lists the modules that others import or start; children are programs of tests.
  const { exports = {} } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const exported = Object.values(exports).flatMap((paths) => {
    const file = paths.default?.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts');
    return file === '*.ts' ? recipeNames().map((part) => `${part}.ts`) : [file];
  });
  const isPage = existsSync(join(source, 'index.html'));
  const first = join(output, isPage ? dashboardModule : (exported[0]?.replace(/\.ts$/, '.js') ?? 'index.js'));
  // The dashboard's bundle also contains code from other packages.
  const inputs = [...files.map((file) => join(source, file)), ...(isPage ? allSources() : [])];
  if (isNewer(first, [fileURLToPath(import.meta.url), ...inputs])) return;
  if (isPage) {
    await bundleDashboard(directory);
    return;
  }
  const isProgram = (file) => /^testing\/.*-child\.ts$/.test(file);
  const entries = files.filter((file) => exported.includes(file) || isProgram(file));
  await build({
    input: Object.fromEntries(entries.map((file) => [file.slice(0, -'.ts'.length), join(source, file)])),
    platform: 'node',
    external: (id) => isThirdParty(id) || id.startsWith('@quorate/'),
    output: { dir: output, sourcemap: true, comments: false, chunkFileNames: '[name].js' },
    logLevel: 'warn',
  });
}

/** A program is made of all packages. */
async function updateProgram(name) {
  const directory = join(packages, name, 'dist');
  const dashboard = join(packages, 'dashboard', 'dist', dashboardModule);
  const inputs = [...programInputs, dashboard, ...allSources()];
  if (!isNewer(join(directory, 'program.cjs'), inputs)) {
    const input = { program: join(packages, name, 'src', 'main.ts') };
    // Profiles need to know where each line comes from.
    await bundlePrograms(input, directory, { ...inOneFile, output: { sourcemap: 'hidden' } });
  }
  // Scripts know the program by the name of its source.
  writeFileSync(join(directory, 'main.js'), `import '../bin/${name}.js';\n`);
}

/** Names of modules have them on Windows, too. */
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
