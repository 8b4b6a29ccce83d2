/** Makes snapshot transfers frequent, and disturbs them. The other workloads check the effects. */
import { logUniform } from '../cluster/random.ts';
import { snapshotFaults } from '../faults/compound-faults.ts';
import type { WorkloadType } from './workload.ts';

export const snapshotWorkload: WorkloadType = {
  name: 'snapshots',
  percent: 25,
  sizes: [3, 3, 3, 5],
  faults: snapshotFaults,
  settings: (random) => ({
    snapshotCount: logUniform(random, 2, 10),
    snapshotCatchUpEntries: logUniform(random, 1, 5),
    keptLogBytes: 0,
  }),
  start: () => ({ stop: () => {} }),
};
