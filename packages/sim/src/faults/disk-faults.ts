/** Faults of disks that leave their data intact: slow, stalled, full and failing ones. */
import { logUniform } from '../cluster/random.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const diskFaults: readonly FaultType[] = [
  { name: 'slow-disk', weight: 8, inject: slowDisk },
  { name: 'stalled-disk', weight: 5, inject: stalledDisk },
  { name: 'full-disk', weight: 3, restarts: true, inject: fullDisk },
  { name: 'failed-sync', weight: 3, restarts: true, inject: failedSync },
];

function slowDisk({ victim, random, injector, forMs, cluster }: FaultContext): string {
  const delayMs = logUniform(random, 5, cluster.config.electionMs);
  injector.hold({ members: [victim], apply: () => (victim.conditions.diskDelayMs = delayMs) }, forMs);
  return `the disk of ${victim.name} takes ${delayMs} ms per sync for ${forMs} ms`;
}

function stalledDisk({ victim, injector, forMs }: FaultContext): string {
  injector.hold({ members: [victim], apply: () => (victim.conditions.isDiskStalled = true) }, forMs);
  return `the disk of ${victim.name} stalls for ${forMs} ms`;
}

function fullDisk({ victim, injector, forMs }: FaultContext): string {
  injector.hold({ members: [victim], apply: () => (victim.conditions.isDiskFull = true) }, forMs);
  return `the disk of ${victim.name} is full for ${forMs} ms`;
}

function failedSync({ victim, injector, forMs }: FaultContext): string {
  injector.hold({ members: [victim], apply: () => (victim.conditions.failsSyncs = true) }, forMs);
  return `syncs on ${victim.name} fail for ${forMs} ms`;
}
