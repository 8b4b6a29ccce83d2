/** The table of all workloads, from which each seed draws a subset. */
import { authWorkload } from './auth.ts';
import { backupWorkload } from './client/backup.ts';
import { cacheWorkload } from './client/cache.ts';
import { callWorkload } from './client/calls.ts';
import { electionWorkload } from './client/elections.ts';
import { exactlyOnceWorkload } from './client/exactly-once.ts';
import { fullStoreWorkload } from './client/full-store.ts';
import { jobAdminWorkload } from './client/job-admin.ts';
import { lockServiceWorkload } from './client/lock-services.ts';
import { lockWorkload } from './client/locks.ts';
import { pubSubWorkload } from './client/pubsub.ts';
import { queueWorkload } from './client/queue.ts';
import { dispatchWorkload } from './client/queue-dispatch.ts';
import { restoreWorkload } from './client/restores.ts';
import { schedulerWorkload } from './client/scheduler.ts';
import { sessionWorkload } from './client/sessions.ts';
import { updateWorkload } from './client/updates.ts';
import { valueWorkload } from './client/values.ts';
import { clientWatchWorkload } from './client/watches.ts';
import { webSessionWorkload } from './client/web-sessions.ts';
import { corruptionWorkload } from './corruption.ts';
import { discoveryWorkload } from './discovery.ts';
import { duplicateWorkload } from './duplicates.ts';
import { deployerWorkload } from './fleet/deployer.ts';
import { fleetTopology } from './fleet/fleet-topology.ts';
import { kvWorkload } from './kv.ts';
import { leaseWorkload, longLeaseWorkload } from './leases.ts';
import { localReadWorkload } from './local-reads.ts';
import { membershipWorkload } from './membership.ts';
import { quotaWorkload } from './quota.ts';
import { snapshotWorkload } from './snapshots.ts';
import { soleVoterWorkload } from './sole-voter.ts';
import { standbyWorkload } from './standby/standby.ts';
import { authenticationWorkload } from './topology/authentication.ts';
import { calmWorkload } from './topology/calm.ts';
import { memberThreadWorkload } from './topology/member-threads.ts';
import { embeddedTopology, sharedDirectoryTopology } from './topology/static-topologies.ts';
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
  duplicateWorkload,
  // These start before the client workloads, which depend on them.
  calmWorkload,
  embeddedTopology,
  sharedDirectoryTopology,
  fleetTopology,
  authenticationWorkload,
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
  valueWorkload,
  webSessionWorkload,
  clientWatchWorkload,
  jobAdminWorkload,
  exactlyOnceWorkload,
  deployerWorkload,
  standbyWorkload,
  localReadWorkload,
  lockServiceWorkload,
  memberThreadWorkload,
  dispatchWorkload,
  pubSubWorkload,
  soleVoterWorkload,
];
