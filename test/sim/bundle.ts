/** Bundles the simulator from its sources, with probes or a bug, without modifying the checkout. */
import { mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'rolldown';
import type { SourcePlugin } from '../bugs/bug.ts';

export interface Bundle {
  /** Has a file `NAME.mjs` for each input. It is deleted when the process exits. */
  readonly directory: string;
  /** The absolute paths of the source files in the bundle. */
  readonly sources: readonly string[];
}

let scratch: string | undefined;

/** `inputs` are relative to `root`. */
export async function bundle(root: string, inputs: readonly string[], plugin?: SourcePlugin): Promise<Bundle> {
  scratch ??= createScratch(root);
  const directory = mkdtempSync(join(scratch, 'bundle-'));
  const { output } = await build({
    input: inputs.map((file) => join(root, file)),
    platform: 'node',
    external: /^(?![./\0]|@quorate\/|quorate(?:\/|$))/,
    resolve: { conditionNames: ['kvsource', 'node', 'import'] },
    plugins: [plugin, await limitsPlugin(root)],
    output: { dir: directory, entryFileNames: '[name].mjs', chunkFileNames: '[name].mjs' },
    logLevel: 'silent',
  });
  return { directory, sources: output.flatMap((file) => (file.type === 'chunk' ? file.moduleIds : [])) };
}

/** Loads the plugin that lets seeds shrink limits. The build uses it too, so it is not TypeScript. */
export async function limitsPlugin(root: string): Promise<SourcePlugin> {
  return (await import(pathToFileURL(join(root, 'scripts', 'shrinkable-limits.mjs')).href)).shrinkableLimits;
}

function createScratch(root: string): string {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-simulator-')));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
  // Third-party libraries stay external.
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'), 'junction');
  return directory;
}
