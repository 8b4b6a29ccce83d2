/** The table of all workloads, from which each seed draws a subset. */
import { authWorkload } from './auth.ts';
import { backupWorkload } from './client/backup.ts';
import { cacheWorkload } from './client/cache.ts';
import { callWorkload } from './client/calls.ts';
import { electionWorkload } from './client/elections.ts';
import { fullStoreWorkload } from './client/full-store.ts';
import { lockWorkload } from './client/locks.ts';
import { queueWorkload } from './client/queue.ts';
import { restoreWorkload } from './client/restores.ts';
import { schedulerWorkload } from './client/scheduler.ts';
import { sessionWorkload } from './client/sessions.ts';
import { updateWorkload } from './client/updates.ts';
import { clientWatchWorkload } from './client/watches.ts';
import { corruptionWorkload } from './corruption.ts';
import { deployerWorkload } from './deployer/deployer.ts';
import { discoveryWorkload } from './discovery.ts';
import { embeddedWorkload } from './embedded.ts';
import { exactlyOnceWorkload } from './exactly-once.ts';
import { fleetWorkload } from './fleet/fleet.ts';
import { kvWorkload } from './kv.ts';
import { leaseWorkload, longLeaseWorkload } from './leases.ts';
import { membershipWorkload } from './membership.ts';
import { quotaWorkload } from './quota.ts';
import { sharedDirectoryWorkload } from './shared/shared-directory.ts';
import { snapshotWorkload } from './snapshots.ts';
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
  snapshotWorkload,
  backupWorkload,
  cacheWorkload,
  callWorkload,
  electionWorkload,
  fullStoreWorkload,
  lockWorkload,
  queueWorkload,
  restoreWorkload,
  schedulerWorkload,
  sessionWorkload,
  updateWorkload,
  clientWatchWorkload,
  fleetWorkload,
  exactlyOnceWorkload,
  sharedDirectoryWorkload,
  deployerWorkload,
  embeddedWorkload,
];
