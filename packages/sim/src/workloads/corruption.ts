/** Adds the faults that corrupt or lose data directories. The other workloads check their effects. */
import { dataFaults } from '../faults/data-faults.ts';
import type { WorkloadType } from './workload.ts';

export const corruptionWorkload: WorkloadType = {
  name: 'corruption',
  needsFixedMembers: true,
  sizes: [3, 3, 5],
  faults: dataFaults,
  start({ cluster, injector }) {
    const marks = dataFaults.map(({ name }) => [name, cluster.sometimes.declare(`corruption: ${name}`, 3)] as const);
    return {
      stop() {
        for (const [name, mark] of marks) mark(injector.counts.has(name));
      },
    };
  },
};
