/**
 * Bundles each program with the workspace packages that it uses into a few CommonJS files, which
 * load faster than hundreds of modules. Dynamic imports get their own files.
 */
import { isAbsolute } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

/** Files other than its sources whose changes require rebundling an executable. */
export const programInputs = [fileURLToPath(import.meta.url)];

/** Returns whether an import refers to a workspace package. Only `quorate` itself has no scope. */
export function isWorkspace(id) {
  return /^(?:@quorate\/|quorate(?:\/|$))/.test(id);
}

/** Returns whether an import refers to neither a file nor a workspace package. */
export function isThirdParty(id) {
  return !/^[.\0]/.test(id) && !isAbsolute(id) && !isWorkspace(id);
}

/**
 * Options for an executable that shares no chunks with others. Code that lazy chunks also need
 * stays in the entry chunk, because calls across chunks are slower.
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
