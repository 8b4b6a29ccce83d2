/** The table of all workloads, from which each seed draws a subset. */
import { authWorkload } from './auth.ts';
import { Backups } from './client/backup.ts';
import { Caches } from './client/cache.ts';
import { Calls } from './client/calls.ts';
import { clientWorkload, ownCluster, remoteOnly } from './client/client-workload.ts';
import { CollectionTools } from './client/collection-tools.ts';
import { Collections } from './client/collections.ts';
import { Elections } from './client/elections.ts';
import { ExactlyOnce } from './client/exactly-once.ts';
import { FullStore } from './client/full-store.ts';
import { HotKeys, hotKeyTraits } from './client/hot-keys.ts';
import { Operators } from './client/job-admin.ts';
import { LockServices } from './client/lock-services.ts';
import { Locks } from './client/locks.ts';
import { PubSub } from './client/pubsub.ts';
import { Jobs } from './client/queue.ts';
import { Dispatch } from './client/queue-dispatch.ts';
import { Restores } from './client/restores.ts';
import { Schedules } from './client/scheduler.ts';
import { Sessions } from './client/sessions.ts';
import { Shop } from './client/shop.ts';
import { Updates } from './client/updates.ts';
import { Values } from './client/values.ts';
import { Watches } from './client/watches.ts';
import { WebSessions } from './client/web-sessions.ts';
import { corruptionWorkload } from './corruption.ts';
import { discoveryWorkload } from './discovery.ts';
import { drawSessionLimits, duplicateWorkload } from './duplicates.ts';
import { deployerWorkload } from './fleet/deployer.ts';
import { fleetTopology } from './fleet/fleet-topology.ts';
import { embeddedFullDiskWorkload, fullDiskWorkload } from './full-disks.ts';
import { kvWorkload } from './kv.ts';
import { leaseWorkload, longLeaseWorkload } from './leases.ts';
import { localReadWorkload } from './local-reads.ts';
import { membershipWorkload } from './membership.ts';
import { quotaWorkload } from './quota.ts';
import { snapshotWorkload } from './snapshots.ts';
import { soleVoterWorkload } from './sole-voter.ts';
import { standbyWorkload } from './standby/standby.ts';
import { authenticationWorkload } from './topology/authentication.ts';
import { balancerWorkload } from './topology/balancers.ts';
import { calmWorkload } from './topology/calm.ts';
import { memberThreadWorkload } from './topology/member-threads.ts';
import { embeddedTopology, sharedDirectoryTopology } from './topology/static-topologies.ts';
import { transactionWorkload } from './transactions.ts';
import { ttlKeyWorkload } from './ttl-keys.ts';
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
  ttlKeyWorkload,
  // These start before the client workloads, which depend on them.
  calmWorkload,
  embeddedTopology,
  sharedDirectoryTopology,
  fleetTopology,
  authenticationWorkload,
  clientWorkload('client-backup', Backups, remoteOnly),
  clientWorkload('client-cache', Caches),
  clientWorkload('client-calls', Calls),
  clientWorkload('client-elections', Elections),
  clientWorkload('client-full-store', FullStore, ownCluster),
  clientWorkload('client-locks', Locks, { remoteScale: 2 }),
  clientWorkload('client-queue', Jobs),
  clientWorkload('client-restores', Restores, ownCluster),
  clientWorkload('client-scheduler', Schedules, { remoteScale: 3 }),
  clientWorkload('client-sessions', Sessions),
  clientWorkload('client-updates', Updates),
  clientWorkload('client-values', Values),
  clientWorkload('client-web-sessions', WebSessions),
  clientWorkload('client-watches', Watches),
  clientWorkload('client-job-admin', Operators),
  // A retry may go to another member.
  clientWorkload('exactly-once', ExactlyOnce, { sizes: [1, 2, 3], settings: drawSessionLimits }),
  deployerWorkload,
  standbyWorkload,
  localReadWorkload,
  clientWorkload('lock-services', LockServices, { sizes: [3] }),
  memberThreadWorkload,
  clientWorkload('client-dispatch', Dispatch, { remoteScale: 2 }),
  clientWorkload('client-pubsub', PubSub),
  soleVoterWorkload,
  clientWorkload('hot-keys', HotKeys, hotKeyTraits),
  balancerWorkload,
  fullDiskWorkload,
  embeddedFullDiskWorkload,
  clientWorkload('client-shop', Shop, { sizes: [1, 3] }),
  clientWorkload('client-collections', Collections),
  clientWorkload('client-collection-tools', CollectionTools),
];
