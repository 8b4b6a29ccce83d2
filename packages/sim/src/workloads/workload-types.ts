/** The table of all workloads, from which each seed draws a subset. */
import { authWorkload } from './auth.ts';
import { corruptionWorkload } from './corruption.ts';
import { discoveryWorkload } from './discovery.ts';
import { kvWorkload } from './kv.ts';
import { leaseWorkload, longLeaseWorkload } from './leases.ts';
import { membershipWorkload } from './membership.ts';
import { quotaWorkload } from './quota.ts';
import { transactionWorkload } from './transactions.ts';
import { watchWorkload } from './watches.ts';
import type { WorkloadType } from './workload.ts';

// biome-ignore format: one workload per line
export const workloadTypes: readonly WorkloadType[] = [
  kvWorkload,
  watchWorkload,
  leaseWorkload,
  longLeaseWorkload,
  transactionWorkload,
  authWorkload,
  quotaWorkload,
  corruptionWorkload,
  membershipWorkload,
  discoveryWorkload,
];
