/** A vitest setup file that attaches to each test what it has executed, and the CPU time so far. */
import { afterEach } from 'vitest';
import { takeHits } from '../../sim/hits.ts';
import { cpuSeconds } from '../../support/cpu-time.ts';

afterEach(({ task }) => {
  Object.assign(task.meta, { hits: takeHits(), cpuSeconds: cpuSeconds() });
});
