/** `npm test` and `npm run test:full` together run every test file exactly once per project. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../support/root.ts';
import {
  coreTests,
  nodeVersionTests,
  outgrownAdvice,
  quickChecks,
  suiteOf,
  testFiles,
} from '../support/vitest/suites.ts';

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

test('the quick suite covers every package, and each primary use with real processes', () => {
  const quick = testFiles().filter((path) => suiteOf(path) === 'quick');
  const packages = readdirSync(join(root, 'packages')).map((name) => `packages/${name}/`);
  const required = [
    ...packages.filter((path) => existsSync(join(root, path, 'package.json'))),
    ...['embedded', 'cluster', 'kvctl', 'crash-recovery'].map((use) => `test/smoke/${use}.test.ts`),
  ];
  expect(required.filter((prefix) => !quick.some((path) => path.startsWith(prefix)))).toEqual([]);
});

test('advises moving only slow unit test files that are in the quick suite', () => {
  const fine = Object.entries({
    'packages/raft/src/fast.test.ts': 2,
    'packages/raft/src/chaos.test.ts': 30,
    'test/smoke/cluster.test.ts': 30,
  });
  expect(outgrownAdvice(fine)).toBeUndefined();
  expect(outgrownAdvice([...fine, ['packages/raft/src/new.test.ts', 30]])).toMatch(/durations.ts \S+new.test.ts$/);
});

// A stale name would silently move a renamed file to the other suite, or off newer Node.js versions.
test('every test file that the suites name exists', () => {
  const files = testFiles();
  const recorded = Object.keys(JSON.parse(readFileSync(join(root, 'test', 'durations.json'), 'utf8')));
  const names = [
    ...coreTests,
    ...quickChecks,
    ...nodeVersionTests,
    ...recorded.filter((path) => path.startsWith('packages/')),
  ];
  expect(names.filter((name) => !files.some((path) => path.startsWith(name)))).toEqual([]);
});
