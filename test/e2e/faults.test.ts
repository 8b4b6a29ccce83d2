/**
 * Runs the regression scripts in test/faults. Each starts real members in its own namespaces, so
 * several can run concurrently, and ends by printing `right`, `wrong: …` or `skipped: …`.
 */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { describe, test } from 'vitest';

const directory = fileURLToPath(new URL('../faults/', import.meta.url));
/** The scripts time out on their own slightly earlier. */
const deadlineMs = 120_000;
/** These scripts take half a minute; the others take seconds. */
const longest = ['delete-250000-keys.sh', 'paused-leader.sh'];

/** The last line that a script prints, which is its verdict. */
function verdictOf(script: string): Promise<string> {
  return new Promise((done) => {
    execFile(join(directory, script), { timeout: deadlineMs }, (error, stdout) => {
      done(stdout.trim().split('\n').at(-1) || `wrong: ${error?.message ?? 'it prints nothing'}`);
    });
  });
}

// The scripts mostly wait for elections, timeouts and exits. One that misses a deadline on a busy
// host is retried once.
describe.concurrent('what users do', { timeout: 2 * deadlineMs, retry: 1, ...needs('bash') }, () => {
  const all = readdirSync(directory).filter((name) => name.endsWith('.sh'));
  const scripts = all.toSorted((a, b) => Number(longest.includes(b)) - Number(longest.includes(a)));
  test.for(scripts)('%s', async (script, { expect, skip }) => {
    const verdict = await verdictOf(script);
    skip(verdict.startsWith('skipped: '), verdict.replace('skipped: ', ''));
    expect(verdict).toBe('right');
  });
});
