/** The table of all workloads, from which each seed draws a subset. */
import { kvWorkload } from './kv.ts';
import { leaseWorkload } from './leases.ts';
import { watchWorkload } from './watches.ts';
import type { WorkloadType } from './workload.ts';

// biome-ignore format: one workload per line
export const workloadTypes: readonly WorkloadType[] = [
  kvWorkload,
  watchWorkload,
  leaseWorkload,
];
