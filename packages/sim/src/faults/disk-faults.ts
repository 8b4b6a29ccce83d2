/** Faults of disks that leave their data intact: slow, stalled, full and failing ones. */
import { logUniform } from '../cluster/random.ts';
import type { FaultContext, FaultType } from './injector.ts';
import { hostCondition } from './process-faults.ts';

export const diskFaults: readonly FaultType[] = [
  { name: 'slow-disk', weight: 8, inject: slowDisk },
  { name: 'stalled-disk', weight: 5, inject: hostCondition({ isDiskStalled: true }, 'has a stalled disk') },
  { name: 'full-disk', weight: 3, restarts: true, inject: hostCondition({ isDiskFull: true }, 'has a full disk') },
  { name: 'failed-sync', weight: 3, restarts: true, inject: hostCondition({ failsSyncs: true }, 'fails its syncs') },
];

function slowDisk(context: FaultContext): string {
  const diskDelayMs = logUniform(context.random, 5, context.cluster.config.electionMs);
  return hostCondition({ diskDelayMs }, `takes ${diskDelayMs} ms per sync`)(context);
}
