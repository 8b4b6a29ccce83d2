/** Builds the programs once before the suites that start real processes. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { root } from '../root.ts';

const done = Symbol.for('quorate: built for this run');

/** Vitest calls this once for each project that uses this file as its global setup. */
export function setup({ vitest }: TestProject): void {
  if (done in globalThis) return;
  Object.assign(globalThis, { [done]: true });
  const flags = vitest.vite.config.mode === 'quick' ? ['--product-only'] : [];
  const { status } = spawnSync(process.execPath, [join(root, 'scripts', 'build.mjs'), ...flags], { stdio: 'inherit' });
  if (status !== 0) throw new Error('the build failed; see above');
}
