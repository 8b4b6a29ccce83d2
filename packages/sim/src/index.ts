export { SimulatedCrash } from '@quorate/base';
export { appsOf } from './apps/sim-apps.ts';
export { digestStore, replayLog } from './cluster/replay.ts';
export { SimCluster } from './cluster/sim-cluster.ts';
export { SimMember } from './cluster/sim-member.ts';
export { SometimesTotals } from './cluster/sometimes.ts';
export type { RunContext, SimulateOptions } from './simulate/options.ts';
export { SimulationError, simulate } from './simulate/simulate.ts';
export {
  partsOf,
  replayCommand,
  runSeed,
  SeedFailure,
  type SeedOptions,
  type SeedReport,
  shrinkSeed,
} from './swarm/run-seed.ts';
export { kindsFor, type SeedKind, seedKinds } from './swarm/seed-kinds.ts';
export { drawSettings } from './swarm/settings.ts';
export { Client } from './workloads/kv.ts';
export { workloadTypes } from './workloads/workload-types.ts';
