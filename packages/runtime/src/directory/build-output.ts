/** Detects a data directory inside a framework's build output, which the next build deletes. */
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { Logger } from '@quorate/base';

/** An output directory is recognized by its name, by a file relative to it, or by both. */
interface BuildOutput {
  readonly framework: string;
  readonly name?: string;
  readonly marker?: string;
}

const outputs: readonly BuildOutput[] = [
  { framework: 'Next.js', name: '.next' },
  // The option `distDir` can rename `.next`, so a file in it identifies the directory.
  { framework: 'Next.js', marker: 'required-server-files.json' },
  { framework: 'Nuxt', name: '.nuxt' },
  { framework: 'Nuxt', name: '.output', marker: 'nitro.json' },
  { framework: 'SvelteKit', name: '.svelte-kit' },
  { framework: 'SvelteKit', name: 'build', marker: '../svelte.config.js' },
  { framework: 'NestJS', name: 'dist', marker: '../nest-cli.json' },
];

/** Warns if `dataDir`, which need not exist yet, is inside a build output after resolving links. */
export function warnOfBuildOutput(dataDir: string, logger: Pick<Logger, 'warn'>): void {
  const path = resolve(dataDir);
  for (let at = realPathOf(path); at !== dirname(at); at = dirname(at)) {
    const output = outputs.find((candidate) => isOutput(at, candidate));
    if (output === undefined) continue;
    logger.warn(
      'the data directory is inside a build output, so the next build will delete its data; set dataDir to an absolute path outside the project',
      { path, framework: output.framework, output: at },
    );
    return;
  }
}

function realPathOf(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return path === dirname(path) ? path : join(realPathOf(dirname(path)), basename(path));
  }
}

function isOutput(directory: string, { name, marker }: BuildOutput): boolean {
  if (name !== undefined && basename(directory) !== name) return false;
  return marker === undefined || existsSync(join(directory, marker));
}
