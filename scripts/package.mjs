/**
 * Makes what the npm package `quorate` holds, in `dist` at the root: its libraries and programs,
 * and the libraries' declarations. This workspace's packages are inside, and some third-party
 * libraries (libraries.mjs); npm installs the others, the `dependencies` of package.json. `npm
 * pack`, `npm publish` and an installation from git run it, after setup.mjs.
 */
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { dashboardModule } from './dashboard.mjs';
import { copyDeclarations } from './declarations.mjs';
import { bundleLibraries, fileOf, librariesInside } from './libraries.mjs';
import { bundlePrograms, inOneFile, isThirdParty } from './programs.mjs';
import { recipeNames } from './recipes.mjs';

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const packages = join(root, 'packages');
const output = join(root, 'dist');
const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
/** Each module of the package, and the package and file that it is made of. */
const libraries = {
  quorate: ['quorate', 'index'],
  client: ['quorate', 'client'],
  ...Object.fromEntries(recipeNames().map((part) => [`parts/${part}`, ['recipes', part]])),
};
const libraryInputs = Object.fromEntries(
  Object.entries(libraries).map(([name, [owner, file]]) => [name, sourceOf(owner, `${file}.ts`)]),
);

/**
 * The first statement of a library: an old Node.js is named before something that it lacks fails.
 */
const nodeMin = engines.node.replace('>=', '');
const nodeCheck = `{
	const [major, minor] = process.versions.node.split('.').map(Number);
	const [majorMin, minorMin] = [${nodeMin.split('.').join(', ')}];
	if (major < majorMin || (major === majorMin && minor < minorMin))
		throw new Error(\`quorate needs Node.js ${nodeMin} or newer, this is \${process.version}\`);
}`;

/** For all bundles. */
const plugins = [
  { name: 'old-node', renderChunk: checkNodeFirst },
  { name: 'libraries-inside', renderChunk: findInside },
  { name: 'shared-dashboard', resolveId: resolveDashboard, renderChunk: requireDashboard },
];

rmSync(output, { recursive: true, force: true });
await writeModules();
await writePrograms();
await bundlePrograms({ dashboard: join(packages, 'dashboard', 'dist', dashboardModule) }, output, {});
await bundleLibraries(join(output, 'libraries'));
copyDeclarations(
  Object.values(libraries).map(([owner, file]) => join(packages, owner, 'dist', `${file}.d.ts`)),
  join(output, 'types'),
);

/** The libraries as ES modules. */
async function writeModules() {
  await build({
    // With a program that kvctl starts: package.json has its path, which runners of earlier
    // versions know. And with that of the threads that a member starts.
    input: {
      ...libraryInputs,
      'standby/guard': sourceOf('standby', 'guard/main.ts'),
      'list-thread': sourceOf('runtime', 'lists/thread.ts'),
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
      chunkFileNames: '[name].js',
    },
    logLevel: 'warn',
  });
}

/**
 * The programs, and the libraries for test runners and bundlers that only know `require`: they
 * share files with kvctl. kvd has all that it needs in one, since a server makes very many calls.
 */
async function writePrograms() {
  const shared = { ...libraryInputs, kvctl: sourceOf('kvctl', 'main.ts') };
  // What all clients need, in one file, since each takes time to load. The rest is loaded later.
  const groups = [
    { name: 'common', test: /packages[\\/](?:base|client|proto|standby)[\\/]src[\\/](?!guard|http2|runner)/ },
  ];
  await bundlePrograms(shared, output, { plugins, output: { codeSplitting: { groups } } });
  const kvd = { ...inOneFile, plugins, output: { chunkFileNames: 'kvd-[name].cjs' } };
  await bundlePrograms({ kvd: sourceOf('kvd', 'main.ts') }, output, kvd);
  mkdirSync(join(output, 'bin'));
  for (const name of ['kvd', 'kvctl']) writeStarter(name);
}

/** What starts a program, as it stands in the program's own package. */
function writeStarter(name) {
  const text = readFileSync(join(packages, name, 'bin', `${name}.js`), 'utf8');
  const target = join(output, 'bin', `${name}.cjs`);
  writeFileSync(target, text.replaceAll('../dist/', '../').replace('../program.cjs', `../${name}.cjs`));
  chmodSync(target, 0o755);
}

/** All bundles share one copy of the dashboard. */
function resolveDashboard(id) {
  return id === '@quorate/dashboard/page' ? { id: './dashboard.cjs', external: true } : undefined;
}

/** Jest runs CommonJS without support for `import()`. */
function requireDashboard(code, _chunk, { format }) {
  if (format !== 'cjs') return undefined;
  return code.replace('import("./dashboard.cjs")', 'Promise.resolve(require("./dashboard.cjs"))');
}

/** Has a file load the third-party libraries inside the package from where they are. */
function findInside(code, { fileName }) {
  const folder = `${fileName.includes('/') ? '../' : './'}libraries`;
  // Behind `createRequire(…)`, too.
  return code.replace(/(?<=\b(?:from |import\(|require\()"|\)\(")[^"]+/g, (id) =>
    librariesInside.includes(id) ? `${folder}/${fileOf(id)}` : id,
  );
}

/**
 * Node links an ES module before it runs the first statement, and an old Node lacks some of the
 * names that are imported from it: they are looked up when the module runs, behind the check.
 */
function checkNodeFirst(code, { name, isEntry }) {
  const linkable = code.replace(/^import \{ (.*) \} from "(node:.*)";$/gm, (_, names, module) => {
    const all = module.replace(/\W/g, '_');
    return `import ${all} from "${module}";\nconst { ${names.replaceAll(' as ', ': ')} } = ${all};`;
  });
  return isEntry && name in libraries ? `${nodeCheck}\n${linkable}` : linkable;
}

function sourceOf(name, file) {
  return join(packages, name, 'src', file);
}
