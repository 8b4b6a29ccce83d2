/**
 * Tells file tracers about the files that the package locates at run time. Next.js and Nuxt deploy
 * only what they find by following imports, which misses the native libraries and our threads.
 *
 * The main entry point refers to `#traced-files` in a function that is never called. That module
 * names the files. Bundlers, which would try to parse them, set the `module` condition, for which
 * package.json substitutes an empty module.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The forms that both @vercel/nft and Turbopack recognize, by output file. */
const references = {
  'quorate.js': `import { createRequire } from "node:module";
function forFileTracers() { const load = createRequire(import.meta.url); load("#traced-files"); }`,
  'quorate.cjs': 'function forFileTracers() { try { require.resolve("#traced-files"); } catch {} }',
};
/** For each native library, returns the Node-API builds in its package for one platform. */
const binariesOf = {
  lmdb: (name) => (name.includes('linux') ? ['node.napi.glibc.node', 'node.napi.musl.node'] : ['node.napi.node']),
  koffi(name) {
    const [system, arch] = name.split('-').slice(-2);
    return (system === 'linux' ? [system, 'musl'] : [system]).map((abi) => `${abi}_${arch}/koffi.node`);
  },
};

/** A rolldown plugin. It runs after tree shaking, which would remove the reference. */
export const referToTracedFiles = {
  name: 'traced-files',
  generateBundle({ format }, bundle) {
    const file = format === 'es' ? 'quorate.js' : 'quorate.cjs';
    bundle[file].code += `\n${references[file]}\n`;
  },
};

/** Writes both variants of `#traced-files` to `output`. */
export function writeTracedFiles(root, output) {
  const libraries = Object.entries(binariesOf).flatMap(([library, filesIn]) => {
    const manifest = JSON.parse(readFileSync(join(root, 'node_modules', library, 'package.json'), 'utf8'));
    const platforms = Object.keys(manifest.optionalDependencies);
    return platforms.flatMap((name) => [name, ...filesIn(name).map((file) => `${name}/${file}`)]);
  });
  // Tracers accept a missing file in a try block. Only one platform's library is installed.
  const lines = ['./member-thread.js', './list-thread.js', 'bcryptjs', 'koffi', ...libraries].map(
    (id) => `try { require.resolve("${id}"); } catch {}\n`,
  );
  writeFileSync(join(output, 'traced-files.cjs'), lines.join(''));
  writeFileSync(join(output, 'empty.cjs'), '');
}
