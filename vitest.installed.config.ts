/**
 * Tests the adapters for Keyv, unstorage, and Express and Fastify sessions against those libraries.
 * `test/e2e/package/install.test.ts` uses this configuration on the package that it installs:
 *
 *   QUORATE_INSTALLED=my-app npx --no -- vitest run --config vitest.installed.config.ts
 *
 * Without that environment variable, the tests use the checkout's build.
 */
import { join } from 'node:path';
import type { Plugin } from 'vite';
import { defineConfig } from 'vitest/config';

const { QUORATE_INSTALLED: folder } = process.env;

/** Resolves the tests' imports to the installed package. Test helpers still use the checkout. */
const installed: Plugin = {
  name: 'installed-package',
  enforce: 'pre',
  async resolveId(id, importer) {
    const isPublished = /^quorate(?:\/|$)/.test(id);
    if (folder === undefined || !isPublished || !importer?.endsWith('.test.ts')) return undefined;
    return this.resolve(id, join(folder, 'package.json'), { skipSelf: true });
  },
};

export default defineConfig({
  plugins: [installed],
  test: {
    pool: 'forks',
    include: ['test/e2e/recipes/integrations.test.ts'],
    globalSetup: folder === undefined ? 'test/support/vitest/build.ts' : [],
    server: { deps: { external: [/\/dist\/.*\.c?js$/] } },
    testTimeout: 120_000,
    hookTimeout: 120_000,
  },
});
