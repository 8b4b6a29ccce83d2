/**
 * The recipes under the tests of their neighbours: Keyv, unstorage, the sessions of Express and
 * Fastify. `test/e2e/install.test.ts` runs this with the package that it has installed:
 *
 *   QUORATE_INSTALLED=my-app npx vitest run --config vitest.installed.config.ts
 *
 * Without the variable, they run on what the checkout has built.
 */
import { join } from 'node:path';
import type { Plugin } from 'vite';
import { defineConfig } from 'vitest/config';

const { QUORATE_INSTALLED: folder } = process.env;

/** Gives the tests the modules of the installed package; what starts servers for them stays here. */
const installed: Plugin = {
  name: 'installed-package',
  enforce: 'pre',
  async resolveId(id, importer) {
    const isPublished = id === 'quorate' || /^@quorate\/(?:client$|recipes\/)/.test(id);
    if (folder === undefined || !isPublished || !importer?.endsWith('.test.ts')) return undefined;
    const name = id.replace(/^@quorate\/(?:recipes\/)?/, 'quorate/');
    return this.resolve(name, join(folder, 'package.json'), { skipSelf: true });
  },
};

export default defineConfig({
  plugins: [installed],
  test: {
    pool: 'forks',
    include: ['test/e2e/neighbours.test.ts'],
    globalSetup: folder === undefined ? 'test/build.ts' : [],
    server: { deps: { external: [/\/packages\/[^/]+\/dist\//] } },
    testTimeout: 120_000,
    hookTimeout: 120_000,
  },
});
