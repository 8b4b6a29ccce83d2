/**
 * Bundles each program with the workspace packages that it uses into a few CommonJS files, which
 * load faster than hundreds of modules. Dynamic imports get their own files.
 */
import { isAbsolute } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

/** Files that a program depends on beside its sources. */
export const programInputs = [fileURLToPath(import.meta.url)];

/** Whether an import means neither a file nor a package of this workspace. */
export function isThirdParty(id) {
  return !/^[.\0]/.test(id) && !isAbsolute(id) && !id.startsWith('@quorate/');
}

/**
 * For a program that shares nothing with others: what files that are loaded later need of it stays
 * in it. Calls between files cost time.
 */
export const inOneFile = { preserveEntrySignatures: 'allow-extension' };

/** Bundles `input` into `directory`, without third-party libraries. `options` go to rolldown. */
export async function bundlePrograms(input, directory, { output: files, ...options }) {
  await build({
    input,
    platform: 'node',
    external: isThirdParty,
    resolve: { conditionNames: ['kvsource', 'node', 'import'] },
    ...options,
    output: {
      dir: directory,
      format: 'cjs',
      comments: false,
      entryFileNames: '[name].cjs',
      chunkFileNames: '[name].cjs',
      ...files,
    },
    logLevel: 'warn',
  });
}
