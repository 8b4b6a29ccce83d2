/** Determines how the package's ES modules get the built-in modules of Node.js. See docs/internals/loading.md. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sourceOf } from './chunks.mjs';
import { rewriteChunks } from './rewrite.mjs';

/**
 * `quorate` and `quorate/testing` call `copyExports` once their static imports have loaded, so that a chunk that loads later gets the
 * functions of that moment. `used` starts with the modules that only those chunks need. Copying descriptors evaluates no lazy getter.
 *
 * Only Node.js 21 and early 22 lack `getBuiltinModule`, but it also bypasses `mock.module`. A bundle may have neither `require` nor `import.meta`.
 */
const loader = `import node_module from "node:module";
const needsRequire = !process.getBuiltinModule || process.execArgv?.includes("--experimental-test-module-mocks");
export const load = needsRequire ? Reflect.apply(node_module.createRequire, undefined, [process.execPath]) : process.getBuiltinModule;
const used = new Set(["node:dns", "node:dns/promises", "node:http", "node:stream/promises", "node:timers/promises", "node:tls"]);
const copies = new Map();
export function exportsOf(id) {
	used.add(id);
	return copies.get(id) ?? load(id);
}
export function copyExports() {
	for (const id of used)
		if (!copies.has(id)) copies.set(id, Object.create(null, Object.getOwnPropertyDescriptors(load(id))));
}
`;
const loaderFile = `built-ins-${createHash('sha256').update(loader).digest('hex').slice(0, 8)}.js`;

export function writeBuiltInLoader(directory) {
  writeFileSync(join(directory, loaderFile), loader);
}

/**
 * Replaces the imports of built-ins. An import evaluates every lazy getter of a built-in, so that
 * `node:http` loads undici. A name that an old Node.js lacks would also fail before the version check.
 */
export function requireBuiltIns({ format }, bundle) {
  if (format !== 'es') return;
  const builtInImport = /^import (?:([\w$]+),? )?(?:\{ (.*) \} )?from ("node:.*");$/gm;
  rewriteChunks('require the built-ins', bundle, builtInImport, ([, whole, names, id]) => {
    const defaultImport = whole && `${whole} = builtIns$.load(${id})`;
    const namedImports = names && `{ ${names.replaceAll(' as ', ': ')} } = builtIns$.exportsOf(${id})`;
    return `const ${[defaultImport, namedImports].filter(Boolean).join(', ')};`;
  });
  rewriteChunks('require tls', bundle, /\bimport\("node:tls"\)/g, 'Promise.resolve(builtIns$.exportsOf("node:tls"))');
  for (const entry of ['quorate.js', 'testing.js']) bundle[entry].code += '\nbuiltIns$.copyExports();';
  // This entry point copies nothing, so the client's connector must read its built-ins now.
  const dial = sourceOf('rpc', 'h2/client/dial.ts');
  const connector = Object.values(bundle).find(({ moduleIds }) => moduleIds?.includes(dial));
  bundle['grpc.js'].code += `\nimport "./${connector.fileName}";`;
  for (const chunk of Object.values(bundle).filter(({ code }) => code.includes('builtIns$.')))
    chunk.code = `import * as builtIns$ from "${chunk.fileName.includes('/') ? '..' : '.'}/${loaderFile}";\n${chunk.code}`;
}
