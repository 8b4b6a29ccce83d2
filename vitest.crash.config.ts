/** `npm run test:crash`: runs the crash-recovery tests of all layers with one fresh seed. */
import { randomInt } from 'node:crypto';
import { defineConfig } from 'vitest/config';
import { testScale, testSeed } from './packages/base/src/testing/seed-and-scale.ts';
import { CrashReporter } from './test/crash/harness/reporter.ts';
import { stages } from './test/crash/harness/stages.ts';
import { quickDirectory } from './test/support/quick-directory.ts';
import { LongestFirst } from './test/support/vitest/durations.ts';

// Node.js 20 would load this file at every restart of a member.
delete process.env['NODE_EXTRA_CA_CERTS'];

const seed = testSeed(randomInt(1, 1_000_000));
const fromSource = { conditions: ['kvsource'] };

export default defineConfig({
  test: {
    reporters: [new CrashReporter(seed, testScale)],
    // The stages with real processes spend much of their time waiting.
    maxWorkers: 3,
    sequence: { sequencer: LongestFirst },
    projects: stages.map(({ file, scale = 1 }) => ({
      ...(file.startsWith('packages/') ? { resolve: fromSource, ssr: { resolve: fromSource } } : {}),
      test: {
        name: file,
        include: [file],
        env: { QUORATE_SEED: String(seed), QUORATE_SCALE: String(scale * testScale), TMPDIR: quickDirectory() },
        setupFiles: [
          'test/support/vitest/equality.ts',
          'test/support/vitest/debug-asserts.ts',
          'test/crash/harness/setup.ts',
        ],
        execArgv: ['--max-semi-space-size=32'],
        server: { deps: { external: [/\/dist\/.*\.c?js$/] } },
        testTimeout: Math.min(300_000 * Math.max(1, testScale), 2 ** 31 - 1),
        hookTimeout: 120_000,
      },
    })),
  },
});
