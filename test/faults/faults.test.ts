/**
 * Runs the regression scripts in test/faults. Each starts real members in its own namespaces, so
 * several can run concurrently, and ends by printing `right`, `wrong: …` or `skipped: …`.
 */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { describe, type TestContext, test } from 'vitest';

const directory = fileURLToPath(new URL('./', import.meta.url));
/** The scripts time out on their own slightly earlier. */
const deadlineMs = 120_000;
/** This script saturates the CPUs for half a minute, so it starts first. */
const longest = 'delete-250000-keys.sh';
/** This script counts elections, so it runs alone: a new leader that is starved of CPU would be replaced. */
const exclusive = 'paused-leader.sh';

/** The last line that a script prints, which is its verdict. */
function verdictOf(script: string): Promise<string> {
  return new Promise((done) => {
    execFile(join(directory, script), { timeout: deadlineMs }, (error, stdout) => {
      done(stdout.trim().split('\n').at(-1) || `wrong: ${error?.message ?? 'it prints nothing'}`);
    });
  });
}

async function run(script: string, { expect, skip, task }: TestContext): Promise<void> {
  const verdict = await verdictOf(script);
  if (verdict.startsWith('skipped: needs root')) task.meta.isOptional = true;
  skip(verdict.startsWith('skipped: '), verdict.replace('skipped: ', ''));
  expect(verdict).toBe('right');
}

// The scripts mostly wait for elections, timeouts and exits. None is retried, because that would hide a race.
describe('what users do', { timeout: 2 * deadlineMs, ...needs('bash') }, () => {
  const others = readdirSync(directory).filter((name) => name.endsWith('.sh') && ![longest, exclusive].includes(name));
  test.concurrent.for([longest, ...others])('%s', run);
  test.for([exclusive])('%s', run);
});
