/** Runs the tests in `QUORATE_RELEASE_DIR`, which `assemble` has filled. */
import { join } from 'node:path';
import type { ViteUserConfig } from 'vitest/config';

const root = process.env['QUORATE_RELEASE_DIR']!;

const config: ViteUserConfig = {
  root,
  cacheDir: join(root, 'cache'),
  resolve: { alias: { '@quorate/client/testing': join(root, 'packages/client/src/testing/index.ts') } },
  test: {
    pool: 'forks',
    maxWorkers: 1,
    isolate: false,
    execArgv: ['--max-semi-space-size=32'],
    setupFiles: [join(import.meta.dirname, '..', 'support', 'vitest', 'equality.ts')],
    server: { deps: { external: [/\/dist\/.*\.c?js$/] } },
    testTimeout: 120_000,
    hookTimeout: 120_000,
  },
};

export default config;
