/**
 * Bundles each program with the workspace packages that it uses into a few CommonJS files, which
 * load faster than hundreds of modules. Dynamic imports get their own files.
 */
import { isAbsolute } from 'node:path';
import { build } from 'rolldown';

/** Returns whether an import refers to a workspace package. */
export function isWorkspace(id) {
  return id.startsWith('@quorate/');
}

/** Returns whether an import refers to neither a file nor a workspace package. */
export function isThirdParty(id) {
  return !/^[.\0]/.test(id) && !isAbsolute(id) && !isWorkspace(id);
}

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
