/**
 * Runs the public API tests and the documented examples of earlier releases, from git history,
 * against the current build, except those that are identical to today's. It fails without that history.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import type { JsonTestResults } from 'vitest/reporters';
import { changedTests } from '../../compatibility/changed-tests.ts';
import { assemble } from '../../compatibility/checkout.ts';
import { type Release, releases } from '../../compatibility/releases.ts';

type FileResult = JsonTestResults['testResults'][number];

const config = fileURLToPath(new URL('../../compatibility/vitest.config.ts', import.meta.url));

async function runTests(release: Release, files: readonly string[], directory: string): Promise<FileResult[]> {
  // Without a list of files, Vitest would run all.
  if (files.length === 0) return [];
  assemble(release, directory);
  const report = join(directory, 'report.json');
  const titles = release.omitted.map((title) => title.replace(/[^\w ]/g, '\\$&'));
  const options = [
    '--config',
    config,
    '--reporter=json',
    `--outputFile=${report}`,
    '-t',
    `^(?!(?:${titles.join('|')})$)`,
  ];
  const args = [join(directory, 'node_modules', 'vitest', 'vitest.mjs'), 'run', ...options, ...files];
  // The working directory stays ours: Node.js 20 can mishandle a linked node_modules in examples.
  const env = { ...process.env, QUORATE_RELEASE_DIR: directory };
  // Expected failures make the exit code meaningless.
  const output = await new Promise<string>((resolve) => {
    const child = execFile(process.execPath, args, { env, maxBuffer: 2 ** 26 }, (_, out, err) => resolve(out + err));
    onTestFinished(() => void child.kill());
  });
  try {
    return JSON.parse(readFileSync(report, 'utf8')).testResults;
  } catch (cause) {
    throw new Error(`vitest wrote no report:\n${output}`, { cause });
  }
}

test.for(releases)('the tests of $version pass', { timeout: 900_000 }, async (release) => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-release-')));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  const files = changedTests(release.commit, Object.keys(release.files));
  const results = await runTests(release, files, directory);

  const tests = results.flatMap(({ assertionResults }) => assertionResults);
  const failed = tests.filter(({ status }) => status === 'failed');
  const notRun = tests.filter(({ status }) => status !== 'failed' && status !== 'passed');
  // A file has a message if it could not be loaded or one of its hooks failed.
  const outcomeOf = ({ message, assertionResults }: FileResult): string | number =>
    message || assertionResults.filter(({ status }) => status === 'passed').length;
  expect({
    files: Object.fromEntries(results.map((result) => [relative(directory, result.name), outcomeOf(result)])),
    failed: Object.fromEntries(failed.map(({ fullName, failureMessages }) => [fullName, failureMessages?.[0]])),
    notRun: notRun.map(({ fullName }) => fullName).filter((name) => !release.omitted.includes(name)),
  }).toEqual({
    files: Object.fromEntries(files.map((file) => [file, release.files[file]])),
    failed: Object.fromEntries(release.exceptions.map((one) => [one.test, expect.stringContaining(one.failure)])),
    notRun: [],
  });
});
