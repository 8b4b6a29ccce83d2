/**
 * Builds the dashboard's static files and embeds them in one module, `@quorate/dashboard/page`.
 * Unlike files on disk, a module survives the bundler of an application that embeds a member.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'rolldown';
import { licensesOf } from './libraries.mjs';

/** Files that are served unchanged. */
const staticFiles = ['index.html', 'style.css', 'icon.svg'];

/** File name of the generated module in the package's `dist` directory. */
export const dashboardModule = 'page-files.js';

/** Builds the dashboard package located in `directory`. */
export async function bundleDashboard(directory) {
  const [source, target] = [join(directory, 'src'), join(directory, 'dist')];
  const { output } = await build({
    input: join(source, 'main.tsx'),
    platform: 'browser',
    resolve: { conditionNames: ['kvsource', 'browser', 'import', 'default'] },
    // Drops the unused modules behind a package's index, some of which need Node.js.
    treeshake: { moduleSideEffects: false },
    output: { format: 'es', minify: true, comments: false, entryFileNames: 'main.js' },
    write: false,
    logLevel: 'warn',
  });
  const files = Object.fromEntries([
    ...staticFiles.map((name) => [name, readFileSync(join(source, name), 'utf8')]),
    ...output.map(({ fileName, code }) => [fileName, code]),
    ['LICENCES.txt', licensesOf(output.flatMap(({ moduleIds = [] }) => moduleIds))],
  ]);
  mkdirSync(target, { recursive: true });
  writeFileSync(join(target, dashboardModule), `export const pageFiles = ${JSON.stringify(files, undefined, 2)};\n`);
}
