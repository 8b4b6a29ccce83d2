/**
 * Runs the public API tests and the documented examples of earlier releases, from git history,
 * against the current build. It fails without that history.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import type { JsonTestResults } from 'vitest/reporters';
import { assemble } from '../../compatibility/checkout.ts';
import { type Release, releases } from '../../compatibility/releases.ts';

const config = fileURLToPath(new URL('../../compatibility/vitest.config.ts', import.meta.url));

async function runTests({ files, omitted }: Release, directory: string): Promise<JsonTestResults> {
  const report = join(directory, 'report.json');
  const titles = omitted.map((title) => title.replace(/[^\w ]/g, '\\$&'));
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
    return JSON.parse(readFileSync(report, 'utf8'));
  } catch (cause) {
    throw new Error(`vitest wrote no report:\n${output}`, { cause });
  }
}

test.for(releases)('the tests of $version pass', { timeout: 900_000 }, async (release) => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-release-')));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  assemble(release, directory);
  const { testResults } = await runTests(release, directory);

  const tests = testResults.flatMap(({ assertionResults }) => assertionResults);
  const failed = tests.filter(({ status }) => status === 'failed');
  const notRun = tests.filter(({ status }) => status !== 'failed' && status !== 'passed');
  expect({
    // A file has a message if it could not be loaded or one of its hooks failed.
    files: Object.fromEntries(testResults.map(({ name, message }) => [relative(directory, name), message])),
    failed: Object.fromEntries(failed.map(({ fullName, failureMessages }) => [fullName, failureMessages?.[0]])),
    notRun: notRun.map(({ fullName }) => fullName).sort(),
    passed: tests.length - failed.length - notRun.length,
  }).toEqual({
    files: Object.fromEntries(release.files.map((file) => [file, ''])),
    failed: Object.fromEntries(release.exceptions.map((one) => [one.test, expect.stringContaining(one.failure)])),
    notRun: release.omitted.toSorted(),
    passed: release.passed,
  });
});
