/** Runs members in threads from the current sources, which a worker cannot load without a bundler. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build, type RolldownOutput } from 'rolldown';
import { nodePlatform } from '../node-platform.ts';
import { prepareWorker } from '../node-thread.ts';
import type { Platform } from '../replicas/platform.ts';

let bundle: Promise<RolldownOutput> | undefined;

/** Writes the thread's code into `directory`, and returns a platform that runs it after `prelude`. */
export async function sourcePlatform(directory: string, prelude = ''): Promise<Platform> {
  bundle ??= build({
    input: join(import.meta.dirname, '..', 'member-thread.ts'),
    platform: 'node',
    external: /^(?![./\0]|@quorate\/(?!dashboard))/,
    resolve: { conditionNames: ['kvsource', 'node', 'import'] },
    output: { entryFileNames: '[name].mjs', chunkFileNames: '[name].mjs' },
    write: false,
    logLevel: 'silent',
  });
  const target = join(directory, 'thread');
  mkdirSync(target);
  symlinkSync(join(import.meta.dirname, '..', '..', '..', '..', 'node_modules'), join(target, 'node_modules'));
  for (const file of (await bundle).output)
    if (file.type === 'chunk') writeFileSync(join(target, file.fileName), file.code);
  const entry = join(target, 'entry.mjs');
  writeFileSync(entry, `${prelude}\nawait import('./member-thread.mjs');\n`);
  return { ...nodePlatform, prepareThread: () => prepareWorker(() => entry) };
}
