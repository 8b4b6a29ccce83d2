/** Tests a running process of an earlier release that loads the files of this one. */
import { cpSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as quorate from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../../support/root.ts';
import { releasedBuild } from '../../support/upgrades/released.ts';

test('a 0.12.0 handle with `shared` and `thread` takes over after its files were replaced', async ({ skip }) => {
  const build = releasedBuild('bb35fb4c') ?? skip('the git history does not contain bb35fb4c');
  const installed = mkdtempSync(join(tmpdir(), 'quorate-in-place-'));
  onTestFinished(() => rmSync(installed, { recursive: true }));
  for (const name of ['package.json', 'dist'])
    cpSync(join(build.directory, 'packages', 'quorate', name), join(installed, name), { recursive: true });
  symlinkSync(join(build.directory, 'node_modules'), join(installed, 'node_modules'), 'junction');
  const { open } = createRequire(import.meta.url)(join(installed, 'dist', 'index.js')) as typeof quorate;
  // Under a small memory limit, the thread builds a large list in one buffer.
  const tuning = { memoryBudgetBytes: 256e6 };
  const options = { dataDir: join(installed, 'data'), shared: true, thread: true, tuning };
  await using owner = await open(options);
  await using successor = await open(options);
  const values = Array.from({ length: 40 }, (_, i) => String(i).padEnd(100_000, '.'));
  for (const [i, value] of values.entries()) await owner.text.put(`key/${100 + i}`, value);

  const current = pathToFileURL(join(root, 'dist', 'member-thread.js'));
  writeFileSync(join(installed, 'dist', 'member-thread.js'), `import '${current}';`);
  await owner.close();

  const { kvs } = await successor.kv.get('key/', { prefix: true });
  expect(kvs.map(({ value }) => String(value))).toEqual(values);
});

test('has the chunk that a 0.13.0 client loads for its first TLS connection through grpc-js', async () => {
  const { clientTrust, perTrustPeriod } = await import(pathToFileURL(join(root, 'dist', 'client2.js')).href);
  expect([typeof clientTrust, typeof perTrustPeriod]).toEqual(['function', 'function']);
});
