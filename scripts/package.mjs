/**
 * Builds the contents of the `quorate` npm package in the root `dist` directory: libraries,
 * executables and type declarations. Workspace packages and some third-party libraries are bundled;
 * the rest are `dependencies` in package.json. build.mjs runs it when `dist` is outdated.
 */
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, isAbsolute, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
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
/** A running process imports these chunks by name, even after the package was upgraded in place. */
const lazyChunks = ['gateway', 'http2-transport', 'lmdb-backend', 'serving'];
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
  { name: 'libraries-inside', generateBundle: findInside },
  { name: 'shared-dashboard', resolveId: resolveDashboard },
  referToTracedFiles,
];

rmSync(output, { recursive: true, force: true });
await writeModules();
// A running process of 0.13.0 imports this chunk under its former name.
writeFileSync(join(output, 'client2.js'), "export * from './rpc-client.js';\n");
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
  await build({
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
    plugins,
    output: {
      dir: output,
      format: 'es',
      comments: false,
      entryFileNames: '[name].js',
      chunkFileNames: (chunk) => `${chunkName(chunk)}.js`,
    },
    logLevel: 'warn',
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
      codeSplitting: { groups },
      dynamicImportInCjs: false,
      minifyInternalExports: true,
    },
  });
}

/**
 * Names a shared chunk after its workspace packages, starting with the one that has the most modules
 * in it. A package can have several chunks, so rolldown's name follows, as in `rpc-tls`.
 */
function chunkName({ name, moduleIds }) {
  const owners = moduleIds.filter((id) => isAbsolute(id)).map((id) => relative(packages, id).split(sep)[0]);
  if (lazyChunks.includes(name) || owners.length === 0) return name;
  const shareOf = (owner) => owners.filter((each) => each === owner).length / owners.length;
  // Most chunks also include a few helpers from other packages.
  const main = [...new Set(owners)].filter((owner) => shareOf(owner) > 0.07).sort((a, b) => shareOf(b) - shareOf(a));
  // rolldown names a chunk after its last module, or after the folder of an index.
  if (main.length > 1 || owners.at(-1) !== main[0]) return main.join('-');
  return `${main[0]}-${name === 'src' ? 'index' : name}`;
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

/**
 * Adds the version check to entry points. Node.js links an ES module before running it, so a named
 * import that an old version lacks would fail before the check. Named imports of built-ins are
 * therefore rewritten as destructuring.
 */
function checkNodeFirst({ format }, bundle) {
  for (const name in libraries) {
    const entry = bundle[`${name}.${format === 'es' ? 'js' : 'cjs'}`];
    entry.code = `${nodeCheck}\n${entry.code}`;
  }
  if (format !== 'es') return;
  const namedImport = /^import \{ (.*) \} from "(node:.*)";$/gm;
  rewriteChunks('destructure the imports of built-ins', bundle, namedImport, ([, names, module]) => {
    const all = module.replace(/\W/g, '_');
    return `import ${all} from "${module}";\nconst { ${names.replaceAll(' as ', ': ')} } = ${all};`;
  });
}

function sourceOf(name, file) {
  return join(packages, name, 'src', file);
}
