/** Seeds for tests that explore something new on every run. */
import { relative } from 'node:path';
import { testScale, testSeed } from '@quorate/base/testing';
import { beforeEach } from 'vitest';
import { root } from './root.ts';

/**
 * Returns `QUORATE_SEED` or a new seed, and makes each failing test of the calling file print the
 * command that repeats it. Call it at the top level of the file.
 */
export function freshSeed(): number {
  const seed = testSeed(Date.now() % 1_000_000);
  beforeEach(({ task, onTestFailed }) => {
    const file = relative(root, task.file.filepath);
    const runner = task.file.projectName === 'soak' ? 'npm run test:soak --' : 'npx --no -- vitest run';
    onTestFailed(() =>
      console.error(`reproduce with: QUORATE_SEED=${seed} QUORATE_SCALE=${testScale} ${runner} ${file}`),
    );
  });
  return seed;
}
