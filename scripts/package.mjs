/**
 * Builds the contents of the `quorate` npm package in the root `dist` directory: libraries,
 * executables and type declarations. Workspace packages and some third-party libraries are bundled;
 * the rest are `dependencies` in package.json. build.mjs runs it when `dist` is outdated.
 */
import { appendFileSync, chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { requireBuiltIns, writeBuiltInLoader } from './built-ins.mjs';
import { chunkName, groupBySetups, sourceOf } from './chunks.mjs';
import { dashboardModule } from './dashboard.mjs';
import { copyDeclarations } from './declarations.mjs';
import { bundleLibraries, fileOf, librariesInside } from './libraries.mjs';
import { bundlePrograms, isThirdParty } from './programs.mjs';
import { recipeNames } from './recipes.mjs';
import { rewrite, rewriteChunks } from './rewrite.mjs';
import { referToTracedFiles, writeTracedFiles } from './traced-files.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packages = join(root, 'packages');
const output = join(root, 'dist');
const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
/** Maps each published module to its workspace package and source file. */
const libraries = {
  quorate: ['quorate', 'index'],
  client: ['quorate', 'client'],
  grpc: ['quorate', 'grpc'],
  testing: ['sim', 'testing'],
  ...Object.fromEntries(recipeNames().map((part) => [`parts/${part}`, ['recipes', part]])),
};
const libraryInputs = Object.fromEntries(
  Object.entries(libraries).map(([name, [owner, file]]) => [name, sourceOf(owner, `${file}.ts`)]),
);

/**
 * Prepended to each entry point, so that an old Node.js fails with a clear message instead of a
 * missing API.
 */
const nodeMin = engines.node.replace('>=', '');
const nodeCheck = `{
	const [major, minor] = process.versions.node.split('.').map(Number);
	const [majorMin, minorMin] = [${nodeMin.split('.').join(', ')}];
	if (major < majorMin || (major === majorMin && minor < minorMin))
		throw new Error(\`quorate needs Node.js ${nodeMin} or newer, this is \${process.version}\`);
}`;

/** Plugins shared by all bundles. They edit the finished chunks, in this order. */
const plugins = [
  { name: 'old-node', generateBundle: checkNodeFirst },
  { name: 'built-ins', generateBundle: requireBuiltIns },
  { name: 'libraries-inside', generateBundle: findInside },
  { name: 'bundlers', generateBundle: adaptToBundlers },
  { name: 'shared-dashboard', resolveId: resolveDashboard },
  referToTracedFiles,
];

rmSync(output, { recursive: true, force: true });
await writeModules();
writeBuiltInLoader(output);
// A running process of 0.13.0 imports this chunk under its former name.
writeFileSync(join(output, 'client2.js'), "export * from './rpc-client.js';\n");
// One of 0.14.0 or older expects the exports of this chunk under the name `t`.
appendFileSync(join(output, 'serving.js'), "export * as t from './serving.js';\n");
writeFileSync(join(output, 'empty.js'), 'export {};\n');
await writeCommonJs();
writeLauncher('kvd');
writeLauncher('kvctl');
await bundlePrograms({ dashboard: join(packages, 'dashboard', 'dist', dashboardModule) }, output, {});
await bundleLibraries(join(output, 'libraries'));
writeTracedFiles(root, output);
copyDeclarations(
  Object.values(libraries).map(([owner, file]) => join(packages, owner, 'dist', `${file}.d.ts`)),
  join(output, 'types'),
);

/**
 * Writes the libraries and kvd as ES modules. They share the server's code; unlike in CommonJS,
 * calls across chunks cost nothing.
 */
async function writeModules() {
  const options = {
    // Further entry points are the standby guard, whose path in package.json older runners rely
    // on, and the worker threads that read large ranges and run a member.
    input: {
      ...libraryInputs,
      kvd: sourceOf('kvd', 'main.ts'),
      'standby/guard': sourceOf('standby', 'guard/main.ts'),
      'list-thread': sourceOf('runtime', 'lists/thread.ts'),
      'member-thread': sourceOf('quorate', 'member-thread.ts'),
    },
    platform: 'node',
    external: isThirdParty,
    resolve: { conditionNames: ['kvsource', 'node', 'import'] },
    // A module is loaded only for its exports, so a package's index does not load the whole package.
    treeshake: { moduleSideEffects: false },
    preserveEntrySignatures: 'allow-extension',
    // This would move shared modules into entry points, some of which are programs.
    experimental: { chunkOptimization: false },
    logLevel: 'warn',
  };
  const group = await groupBySetups(options);
  await build({
    ...options,
    plugins,
    output: {
      dir: output,
      format: 'es',
      comments: false,
      entryFileNames: '[name].js',
      chunkFileNames: (chunk) => `${chunkName(chunk)}.js`,
      hashCharacters: 'hex',
      codeSplitting: { groups: [group] },
    },
  });
}

/**
 * Writes kvctl, and CommonJS libraries for test runners and bundlers that support only `require`.
 * They share chunks.
 */
async function writeCommonJs() {
  const shared = { ...libraryInputs, kvctl: sourceOf('kvctl', 'main.ts') };
  // Put the code that every client needs into one chunk to shorten startup. The rest loads lazily.
  const groups = [
    { name: 'common', test: /packages[\\/](?:base|client|proto|standby)[\\/]src[\\/](?!guard|http2|runner)/ },
  ];
  await bundlePrograms(shared, output, {
    plugins,
    // kvctl imports modules statically that the libraries load lazily.
    checks: { ineffectiveDynamicImport: false },
    // Jest runs CommonJS without support for `import()`. As in ES modules, chunks share names under short aliases.
    output: {
      chunkFileNames: (chunk) => `${chunkName(chunk)}.cjs`,
      hashCharacters: 'hex',
      codeSplitting: { groups },
      dynamicImportInCjs: false,
      minifyInternalExports: true,
    },
  });
}

/** Copies an executable's launcher script from its package. */
function writeLauncher(name) {
  const text = readFileSync(join(packages, name, 'bin', `${name}.js`), 'utf8');
  const target = join(output, 'bin', `${name}.cjs`);
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(target, rewrite(`relocate the launcher of ${name}`, text, '../../../dist/', '../'));
  chmodSync(target, 0o755);
}

/** All bundles share one copy of the dashboard. */
function resolveDashboard(id) {
  return id === '@quorate/dashboard/page' ? { id: './dashboard.cjs', external: true } : undefined;
}

/** Rewrites the imports of bundled third-party libraries to their paths in the package. */
function findInside(_options, bundle) {
  // The pattern also matches `createRequire(…)("id")`.
  const specifier = /(?<=\b(?:from |import\(|require\()"|\)\(")[^"]+/g;
  rewriteChunks('import the bundled libraries', bundle, specifier, ([id], { fileName }) =>
    librariesInside.includes(id) ? `${fileName.includes('/') ? '../' : './'}libraries/${fileOf(id)}` : id,
  );
}

/** Keeps the dynamic imports of ES modules working in an application's bundle. See docs/internals/loading.md. */
function adaptToBundlers({ format }, bundle) {
  if (format !== 'es') return;
  bundle['quorate.js'].code += '\nimport "#bundled-cluster";';
  const commonJsImport = /\bimport\("[^"]+\.cjs"\)/g;
  rewriteChunks('unwrap CommonJS', bundle, commonJsImport, ([call]) => `${call}.then((all) => all.default ?? all)`);
}

/** Adds the version check to entry points. */
function checkNodeFirst({ format }, bundle) {
  for (const name in libraries) {
    const entry = bundle[`${name}.${format === 'es' ? 'js' : 'cjs'}`];
    entry.code = `${nodeCheck}\n${entry.code}`;
  }
}
