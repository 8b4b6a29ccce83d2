/** `simulate` finds each application bug with its default seeds, and accepts the correct code. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { simulate } from 'quorate/testing';
import { expect, test } from 'vitest';
import { applicationBugs, correctApplications } from '../support/simulator/simulated-applications.ts';

test.each(applicationBugs)('finds the bug in $name', async ({ options, symptom }) => {
  await expect(simulate(options)).rejects.toMatchObject({ cause: { message: expect.stringMatching(symptom) } });
});

test.each(Object.entries(correctApplications))('accepts the correct %s', async (_, options) => {
  const { seeds, faults } = await simulate(options);
  expect(faults).toBeGreaterThan(seeds);
});

test('the lock example fails without fencing, and passes with it', () => {
  const input = readFileSync(new URL('../../examples/lost-update.test.mjs', import.meta.url), 'utf8');
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '--test-reporter=tap'], {
    input,
    encoding: 'utf8',
  });
  expect(stdout).toMatch(/^not ok 1 - without fencing$[\s\S]*the counter is[\s\S]*^ok 2 - with fencing$/m);
});
