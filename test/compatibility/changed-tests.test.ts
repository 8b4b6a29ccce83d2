/** Checks which changes make the test file of a release run. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { changedTests } from './changed-tests.ts';

const unit = 'packages/recipes/src/queue.test.ts';
const e2e = 'test/e2e/docs.test.ts';
const files = {
  [unit]: "import './queue.ts'; import '@quorate/client/testing';",
  [e2e]: "import '../support/run.ts'; read('docs', 'client.md');",
  'packages/recipes/src/queue.ts': '',
  'packages/client/src/testing/index.ts': "export * from './fake.ts';",
  'packages/client/src/testing/fake.ts': "import './index.ts';",
  'test/support/run.ts': "fork(new URL('./child.mjs', import.meta.url)); copy(root, 'examples'); write('./made.mjs');",
  'test/support/child.mjs': '',
  'test/support/unused.ts': '',
  'docs/client.md': '',
  'docs/other.md': '',
  'examples/hello.js': '',
};

/** Returns a directory with the files, and the Git tree that records them. */
function setUp(): { directory: string; tree: string } {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-changed-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: directory, encoding: 'utf8' }).trim();
  git('init', '--quiet');
  git('add', '.');
  return { directory, tree: git('write-tree') };
}

test.for<[string, string[]]>([
  [unit, [unit]],
  ['packages/client/src/testing/fake.ts', [unit]],
  ['test/support/child.mjs', [e2e]],
  ['docs/client.md', [e2e]],
  ['examples/hello.js', [e2e]],
  ['packages/recipes/src/queue.ts', []],
  ['test/support/unused.ts', []],
  ['docs/other.md', []],
])('a change or removal of %s selects %j', ([path, selected]) => {
  const { directory, tree } = setUp();
  appendFileSync(join(directory, path), '\n');
  expect(changedTests(tree, [unit, e2e], directory)).toEqual(selected);
  rmSync(join(directory, path));
  expect(changedTests(tree, [unit, e2e], directory)).toEqual(selected);
});
