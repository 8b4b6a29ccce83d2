/** `npm test` and `npm run test:full` together run every test file exactly once per project. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../support/root.ts';
import { coreTests, nodeVersionTests, simulatorSample, testFiles } from '../support/vitest/suites.ts';

/** Returns the files that vitest selects with these arguments, as `project:path`. */
async function list(...args: string[]): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-suites-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const output = join(directory, 'files.json');
  const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
  await promisify(execFile)(process.execPath, [vitest, 'list', '--filesOnly', `--json=${output}`, ...args], {
    cwd: root,
  });
  const files = JSON.parse(readFileSync(output, 'utf8')) as { file: string; projectName?: string }[];
  return files.map(({ file, projectName }) => `${projectName}:${relative(root, file).replaceAll('\\', '/')}`);
}

test('the quick and full suites are disjoint, and no test file is left out', async () => {
  const [all, quick, full, installed] = await Promise.all([
    list(),
    list('--mode', 'quick'),
    list('--mode', 'full'),
    list('--config', 'vitest.installed.config.ts'),
  ]);
  expect([...quick, ...full].sort()).toEqual(all.toSorted());
  expect(new Set(all.map((entry) => entry.split(':')[1]))).toEqual(new Set(testFiles()));
  expect(installed).toEqual([expect.stringContaining('test/e2e/recipes/integrations.test.ts')]);
});

// A stale name would silently move a renamed file to the other suite, or off newer Node.js versions.
test('every test file that the suites name exists', () => {
  const files = testFiles();
  const names = [...coreTests, simulatorSample, ...nodeVersionTests];
  expect(names.filter((name) => !files.some((path) => path.startsWith(name)))).toEqual([]);
});
