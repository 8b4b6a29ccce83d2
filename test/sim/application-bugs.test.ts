/** The bug that needs a fault aimed at a watcher. The soak test of this name has the others. */
import { simulate } from '@quorate/sim';
import { expect, test } from 'vitest';
import { applicationBugs } from '../support/simulator/simulated-applications.ts';

test('finds a cache that skips compacted events', async () => {
  const { options, symptom } = applicationBugs.find(({ name }) => name === 'cache: skips compacted events')!;
  const failure = simulate({ ...options, members: 1 });
  await expect(failure).rejects.toMatchObject({ cause: { message: expect.stringMatching(symptom) } });
});
