/**
 * Third-party libraries inside the npm package: one file for each, for ES modules as for CommonJS,
 * and their licences, which ask to be passed on.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build } from 'rolldown';

/** Stands for a module without content. */
const nothing = '\0nothing';

/**
 * Most programs load none of them, and they would bring most of what npm installs: grpc-js 33
 * packages, prom-client 4 MB of tests. get-east-asian-width is an ES module, which Node.js 21 and
 * early 22 cannot `require`.
 */
export const librariesInside = ['@grpc/grpc-js', 'croner', 'get-east-asian-width', 'jose', 'prom-client', 'yaml'];

/** Its file in the package. */
export function fileOf(library) {
  return `${basename(library)}.cjs`;
}

/** Writes their files into `directory`. */
export async function bundleLibraries(directory) {
  const entries = librariesInside.map(async (id) => [`\0${id}`, await passOn(id)]);
  const texts = new Map([...(await Promise.all(entries)), [nothing, '']]);
  const { output } = await build({
    input: Object.fromEntries(librariesInside.map((id) => [basename(id), `\0${id}`])),
    platform: 'node',
    plugins: [{ name: 'entries', resolveId: (id) => resolve(texts, id), load: (id) => texts.get(id) }],
    output: { dir: directory, format: 'cjs', minify: true, entryFileNames: '[name].cjs', chunkFileNames: '[name].cjs' },
    logLevel: 'warn',
  });
  writeFileSync(join(directory, 'LICENCES.txt'), licencesOf(output.flatMap(({ moduleIds = [] }) => moduleIds)));
}

/** A module whose exports ES modules see by name, also where it is CommonJS. */
async function passOn(id) {
  const names = Object.keys(await import(id)).filter((name) => /^\w+$/.test(name) && name !== 'default');
  return `import * as library from '${id}';\nexport const { ${names} } = library;`;
}

/**
 * grpc-js loads its proto-loader for servers that describe themselves, which nobody here has: it
 * would bring twenty more libraries.
 */
function resolve(texts, id) {
  if (id === '@grpc/proto-loader') return nothing;
  return texts.has(id) ? id : undefined;
}

/** The licences of the packages that these files belong to. */
export function licencesOf(modules) {
  const folders = modules.map((path) => /^.*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/.exec(path)?.[0]);
  const used = [...new Set(folders)].filter((folder) => folder !== undefined).toSorted();
  return used.map(licenceOf).join(`\n${'-'.repeat(80)}\n\n`);
}

function licenceOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const files = readdirSync(folder).filter((file) => /^(?:licen[cs]e|notice)/i.test(file));
  const texts = files.map((file) => readFileSync(join(folder, file), 'utf8').trim());
  return [`${name} ${version} (${license})`, ...texts, ''].join('\n\n');
}
