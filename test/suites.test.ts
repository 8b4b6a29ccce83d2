/** `npm test` and `npm run test:full` together run every test file exactly once per project. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';

const root = dirname(dirname(fileURLToPath(import.meta.url)));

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
  return files.map(({ file, projectName }) => `${projectName}:${relative(root, file)}`);
}

function testFilesUnder(directory: string): string[] {
  return readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return ['node_modules', 'dist'].includes(entry.name) ? [] : testFilesUnder(path);
    return /\.test\.tsx?$/.test(path) ? [path] : [];
  });
}

test('the quick and full suites are disjoint, and no test file is left out', async () => {
  const [all, quick, full, installed] = await Promise.all([
    list(),
    list('--mode', 'quick'),
    list('--mode', 'full'),
    list('--config', 'vitest.installed.config.ts'),
  ]);
  expect([...quick, ...full].sort()).toEqual(all.toSorted());

  const selected = new Set([...all, ...installed].map((entry) => entry.split(':')[1]));
  const files = ['packages', 'test', 'bench'].flatMap(testFilesUnder);
  expect(files.filter((path) => !selected.has(path) && !path.startsWith(join('test', 'soak')))).toEqual([]);
});

// A stale name would silently move a renamed file to the other suite, or off newer Node.js versions.
test('every test file that vitest.config.ts names exists', () => {
  const config = readFileSync(join(root, 'vitest.config.ts'), 'utf8');
  const patterns = [...config.matchAll(/'([^'*\s]+\.test\.ts)'/g)].map((match) => match[1]!);
  const paths = patterns.flatMap((pattern) => {
    const [prefix, names = '', suffix = ''] = pattern.split(/[{}]/);
    return names.split(',').map((name) => `${prefix}${name}${suffix}`);
  });
  expect(paths).toContain('test/e2e/cluster/cluster.test.ts');
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([]);
});
