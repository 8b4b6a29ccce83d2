/** Verifies the summary line of a test run, using test files that fail in every possible way. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs, optional } from '@quorate/base/testing';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/root.ts';

const reporter = join(root, 'scripts', 'summary-reporter.mjs');
let directory: string;

const files: Readonly<Record<string, string>> = {
  'vitest.config.mjs': `export default { test: { reporters: ['default', ${JSON.stringify(reporter)}] } };`,
  'passes.test.mjs': `import { test } from 'vitest'; test('one', () => {}); test('two', () => {});`,
  'tests.test.mjs': `import { test, expect } from 'vitest'; test('fails', () => { expect(1).toBe(2); });`,
  'skips.test.mjs': `
    import { describe, test } from 'vitest';
    const needs = ${JSON.stringify(needs('etcd', false))};
    test('mounts', ${JSON.stringify(optional('root', false))}, () => {});
    test('is compared', needs, () => {});
    describe('a comparison', needs, () => { test('one', () => {}); describe('more', () => { test('two', () => {}); }); });
    test.skip('is skipped', () => {});
    test('skips itself', (context) => context.skip('no etcd here'));`,
  'hooks.test.mjs': `
    import { afterAll, beforeAll, describe, test } from 'vitest';
    describe('broken before', () => { beforeAll(() => { throw new Error('x'); }); test('never runs', () => {}); });
    describe('broken after', () => { afterAll(() => { throw new Error('x'); }); test('runs', () => {}); });`,
  'file.test.mjs': `import './not-there.mjs';`,
  'unhandled.test.mjs': `
    import { test } from 'vitest';
    setTimeout(() => Promise.reject(new Error('x')), 0);
    test('passes concurrently', () => new Promise((resolve) => setTimeout(resolve, 100)));`,
};

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-reporter-'));
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
});
afterAll(() => rmSync(directory, { recursive: true }));

function run(...filters: string[]): { readonly status: number | null; readonly lines: readonly string[] } {
  const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
  const { status, stdout } = spawnSync(process.execPath, [vitest, 'run', ...filters], {
    cwd: directory,
    encoding: 'utf8',
    timeout: 60_000,
  });
  return { status, lines: stdout.trimEnd().split('\n') };
}

test('counts tests, failed hooks, broken files and unhandled errors, and lists skips and failures with reasons', () => {
  const { status, lines } = run();
  expect(status).toBe(1);
  expect(lines.at(-1)).toBe('4 passed, 5 failed, 7 skipped');
  const skipped = lines.slice(lines.indexOf('skipped:') + 1, lines.indexOf('failed:') - 1);
  expect([...skipped].sort()).toEqual([
    '  a hook failed: hooks.test.mjs > broken before > never runs',
    '  needs etcd: skips.test.mjs > is compared, and 2 more',
    '  needs root: skips.test.mjs > mounts',
    '  no etcd here: skips.test.mjs > skips itself',
    '  no reason given: skips.test.mjs > is skipped',
  ]);
  const failed = lines.slice(lines.indexOf('failed:') + 1, -2);
  expect([...failed].sort()).toEqual([
    expect.stringMatching(/^ {2}file\.test\.mjs: .*not-there\.mjs/),
    '  hooks.test.mjs > broken after: x',
    '  hooks.test.mjs > broken before: x',
    '  tests.test.mjs > fails: expected 1 to be 2 // Object.is equality',
    '  x',
  ]);
}, 60_000);

test('omits the list of skipped tests when there are none', () => {
  const { status, lines } = run('passes');
  expect(status).toBe(0);
  expect(lines.at(-1)).toBe('2 passed, 0 failed, 0 skipped');
  expect(lines).not.toContain('skipped:');
  expect(lines).not.toContain('failed:');
}, 60_000);

test('in CI, a skipped test fails the run and names what it needs, unless it is optional', () => {
  const { status, lines } = run('--reporter', join(root, 'scripts', 'ci-reporter.mjs'), 'passes', 'skips');
  expect(status).toBe(1);
  expect(lines.filter((line) => line !== '')).toEqual([
    'skipped:',
    '  needs root: skips.test.mjs > mounts',
    'failed:',
    '  unexpected skip: needs etcd: skips.test.mjs > is compared, and 2 more',
    '  unexpected skip: no reason given: skips.test.mjs > is skipped',
    '  unexpected skip: no etcd here: skips.test.mjs > skips itself',
    '2 passed, 5 failed, 1 skipped',
  ]);
}, 60_000);

test('a run without any tests fails', () => {
  const { status, lines } = run('no-such-file');
  expect(status).toBe(1);
  expect(lines.at(-1)).toBe('0 passed, 1 failed, 0 skipped');
}, 60_000);
