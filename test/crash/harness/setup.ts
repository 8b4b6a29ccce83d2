/** Seeds fast-check, so that one seed replays every stage, and attaches its fault counts to each test. */
import { takeFaultCounts, testSeed } from '@quorate/base/testing';
import fc from 'fast-check';
import { afterEach } from 'vitest';

fc.configureGlobal({ seed: testSeed() });

afterEach(({ task }) => {
  Object.assign(task.meta, { faults: takeFaultCounts() });
});
