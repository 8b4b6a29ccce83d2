/**
 * Bundles third-party libraries into the npm package, one file each for both ESM and CommonJS,
 * together with the license texts that must accompany them.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { basename, join } from 'node:path';
import { build } from 'rolldown';
import { rewriteChunks } from './rewrite.mjs';

/** Id of a virtual empty module. */
const nothing = '\0nothing';

/**
 * These libraries are bundled because most applications never load them, yet they would dominate
 * the installation: grpc-js adds 33 packages, and prom-client 4 MB of tests. get-east-asian-width
 * is an ES module, which Node.js 21 and early 22 cannot `require`.
 */
export const librariesInside = ['@grpc/grpc-js', 'croner', 'get-east-asian-width', 'jose', 'prom-client', 'ws', 'yaml'];

/** Returns the file name of a bundled library. */
export function fileOf(library) {
  return `${basename(library)}.cjs`;
}

/** Writes the bundled libraries and their licenses to `directory`. */
export async function bundleLibraries(directory) {
  const entries = librariesInside.map(async (id) => [`\0${id}`, await wrapperOf(id)]);
  const texts = new Map([...(await Promise.all(entries)), [nothing, '']]);
  const { output } = await build({
    input: Object.fromEntries(librariesInside.map((id) => [basename(id), `\0${id}`])),
    platform: 'node',
    plugins: [
      { name: 'entries', resolveId: (id) => resolve(texts, id), load: (id) => texts.get(id) },
      { name: 'built-ins', generateBundle: loadBuiltInsWithoutRequire },
    ],
    output: { dir: directory, format: 'cjs', minify: true, entryFileNames: '[name].cjs', chunkFileNames: '[name].cjs' },
    logLevel: 'warn',
  });
  writeFileSync(join(directory, 'LICENCES.txt'), licensesOf(output.flatMap(({ moduleIds = [] }) => moduleIds)));
}

/** Returns a wrapper module that gives a library named exports, even if it is CommonJS. */
async function wrapperOf(id) {
  const names = Object.keys(await import(id)).filter((name) => /^\w+$/.test(name) && name !== 'default');
  return `import * as library from '${id}';\nexport const { ${names} } = library;`;
}

/**
 * Stubs out proto-loader, which would add 20 more libraries. grpc-js needs it only for server
 * introspection, which quorate does not use.
 */
function resolve(texts, id) {
  if (id === '@grpc/proto-loader') return nothing;
  return texts.has(id) ? id : undefined;
}

/**
 * An application's ES module bundle has no `require`, so built-in modules come from
 * `process.getBuiltinModule`. Only Node.js 21 and early 22 lack it.
 */
function loadBuiltInsWithoutRequire(_options, bundle) {
  rewriteChunks('load built-ins without require', bundle, /(?<![.\w])require\("([^"]+)"\)/g, ([call, id]) =>
    isBuiltin(id) ? `(process.getBuiltinModule?.("${id}")??${call})` : call,
  );
}

/** Returns the license texts of the packages that contain these modules. */
export function licensesOf(modules) {
  const folders = modules.map((path) => /^.*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(path)?.[0]);
  const used = [...new Set(folders)].filter((folder) => folder !== undefined).toSorted();
  return used.map(licenseOf).join(`\n${'-'.repeat(80)}\n\n`);
}

function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const files = readdirSync(folder).filter((file) => /^(?:licen[cs]e|notice)/i.test(file));
  const texts = files.map((file) => readFileSync(join(folder, file), 'utf8').trim());
  return [`${name} ${version} (${license})`, ...texts, ''].join('\n\n');
}
