import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, describe, expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

/** For each shell, a script that prints the completions of the last word. */
const requests: Readonly<Record<string, (words: readonly string[]) => string>> = {
  bash: (words) =>
    `COMP_WORDS=(${quoted(words)}); COMP_CWORD=${words.length - 1}; _kvctl; printf '%s\\n' "\${COMPREPLY[@]}"`,
  // The zsh completion functions need a terminal, so stubs print their arguments and the test
  // filters them.
  zsh: (words) => `words=(${quoted(words)}); CURRENT=${words.length}; _kvctl`,
  fish: (words) => `complete -C '${words.join(' ')}'`,
};

/** Shells also offer file names. */
const empty = mkdtempSync(join(tmpdir(), 'completion-'));
afterAll(() => rmSync(empty, { recursive: true }));

const zshFunctions = 'compdef() { :; }\n_default() { :; }\ncompadd() { shift; print -l -- "$@"; }\n';

function quoted(words: readonly string[]): string {
  return words.map((word) => `'${word}'`).join(' ');
}

describe.each(Object.keys(requests))('%s', (shell) => {
  test.each([
    [['wa'], ['watch']],
    [
      ['lease', ''],
      ['grant', 'revoke', 'timetolive', 'list', 'keep-alive'],
    ],
    [['-w', 'json', 'lease', 'key'], []],
    [['lease', 'k'], ['keep-alive']],
    [['get', '--pre'], ['--prefix']],
    [['get', 'key', '--print'], ['--print-value-only']],
    [['get', '--endp'], ['--endpoints']],
    [['endpoint', 'status', '--clu'], ['--cluster']],
    [['make-mirror', '--no'], ['--no-dest-prefix']],
    [['lock', 'get', '--t'], ['--ttl']],
  ])('completes %j', needs(shell), async (words, expected) => {
    const { stdout: script } = await new FakeCluster().run(`completion ${shell}`);
    const program = `${shell === 'zsh' ? zshFunctions : ''}${script}\n${requests[shell]!(['kvctl', ...words])}`;
    const output = execFileSync(shell, ['-c', program], { encoding: 'utf8', cwd: empty });
    const found = output.split('\n').filter((word) => word !== '' && word.startsWith(words.at(-1)!));
    const offered =
      words.at(-1) === '' ? found.filter((word) => /^[a-z-]+$/.test(word) && !word.startsWith('--')) : found;
    expect(offered.toSorted()).toEqual(expected.toSorted());
  });
});
