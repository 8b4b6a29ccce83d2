/** The bugs that each need a fault with a special aim. The soak test of this name has the others. */
import { simulate } from 'quorate/testing';
import { expect, test } from 'vitest';
import { applicationBugs } from '../support/simulator/simulated-applications.ts';

test.each([
  'cache: skips compacted events',
  'wallet: retries after an unknown outcome',
  'uploads: write to a service without fencing',
  'shop: acknowledges before its write resolves',
])('finds the bug in %s', async (bug) => {
  const { options, symptom } = applicationBugs.find(({ name }) => name === bug)!;
  const failure = simulate({ ...options, members: 1 });
  await expect(failure).rejects.toMatchObject({
    message: expect.not.stringContaining('without faults'),
    cause: { message: expect.stringMatching(symptom) },
  });
});
