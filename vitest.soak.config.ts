import { defineConfig } from 'vitest/config';

// Soak tests take minutes to hours and can use gigabytes of disk. They run before a release, one
// file at a time. The regular suites have a short version of each.
export default defineConfig({
  test: {
    name: 'soak',
    pool: 'forks',
    fileParallelism: false,
    // The cases of full-disks.test.ts spend most of their time waiting.
    maxConcurrency: 9,
    reporters: ['default', './scripts/summary-reporter.mjs'],
    include: ['test/soak/**/*.test.ts'],
    globalSetup: 'test/support/vitest/build.ts',
    server: { deps: { external: [/\/dist\/.*\.c?js$/] } },
    testTimeout: 1_800_000,
    hookTimeout: 300_000,
    passWithNoTests: true,
  },
});
