/** Determines how the package's ES modules get the built-in modules of Node.js. See docs/internals/loading.md. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { rewriteChunks } from './rewrite.mjs';

/**
 * Every entry point imports this module. It copies the built-ins that applications wrap and tests stub, so that a chunk
 * that loads later gets the functions of that moment. Copying descriptors evaluates no lazy getter.
 *
 * Only Node.js 21 and early 22 lack `getBuiltinModule`. A bundle may have neither `require` nor `import.meta`.
 */
const loader = `import node_module from "node:module";
export const load = process.getBuiltinModule ?? Reflect.apply(node_module.createRequire, undefined, [process.execPath]);
const copies = new Map();
for (const id of ["node:fs", "node:fs/promises", "node:net", "node:dns", "node:dns/promises"])
	copies.set(id, Object.create(null, Object.getOwnPropertyDescriptors(load(id))));
export const exportsOf = (id) => copies.get(id) ?? load(id);
`;
const loaderFile = `built-ins-${createHash('sha256').update(loader).digest('hex').slice(0, 8)}.js`;

export function writeBuiltInLoader(directory) {
  writeFileSync(join(directory, loaderFile), loader);
}

/**
 * Replaces the named imports of built-ins. An import evaluates every lazy getter of a built-in, so that
 * `node:http` loads undici. A name that an old Node.js lacks would also fail before the version check.
 */
export function requireBuiltIns({ format }, bundle) {
  if (format !== 'es') return;
  const namedImport = /^import (?:(\S+), )?\{ (.*) \} from ("node:.*");$/gm;
  rewriteChunks('require the built-ins', bundle, namedImport, ([, whole, names, id]) => {
    const defaultImport = whole === undefined ? '' : `${whole} = builtIns$.load(${id}), `;
    return `const ${defaultImport}{ ${names.replaceAll(' as ', ': ')} } = builtIns$.exportsOf(${id});`;
  });
  for (const chunk of Object.values(bundle).filter(({ code }) => code.includes('builtIns$.')))
    chunk.code = `import * as builtIns$ from "${chunk.fileName.includes('/') ? '..' : '.'}/${loaderFile}";\n${chunk.code}`;
}
