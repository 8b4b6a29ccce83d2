/** Maps the public kinds of faults to fault types, and plans the faults of a seed. */
import { appFaults } from '../apps/app-faults.ts';
import { chance, forkRandom, logUniform, pick, shuffled } from '../cluster/random.ts';
import { diskFaults } from '../faults/disk-faults.ts';
import type { FaultType, PlannedFault } from '../faults/injector.ts';
import { networkFaults } from '../faults/network-faults.ts';
import { operatorActions } from '../faults/operator-actions.ts';
import { drawFaultTypes, planFaults } from '../faults/plan.ts';
import { processFaults } from '../faults/process-faults.ts';
import type { FaultKind } from './options.ts';

export const typeNamesByKind: Readonly<Record<FaultKind, readonly string[]>> = {
  'process-crash': ['app-crash'],
  'process-pause': ['app-pause'],
  'process-partition': ['app-partition'],
  'connection-reset': ['connection-reset', 'flaky-connections'],
  'member-crash': ['crash', 'power-failure', 'outage', 'restart'],
  'member-pause': ['pause'],
  'member-partition': ['partition', 'one-way-partition', 'partial-partition', 'slow-link', 'packet-loss'],
  'slow-disk': ['slow-disk', 'stalled-disk'],
  'leader-transfer': ['move-leader'],
  compaction: ['compact'],
};

/** `calmMs` is the duration of a run without faults. Faults prolong a run, so some plans do too. */
export function planOf(seed: number, kinds: readonly FaultKind[], calmMs: number): PlannedFault[] {
  if (seed === 0) return [];
  const random = forkRandom(seed, 'plan');
  const names = kinds.flatMap((kind) => typeNamesByKind[kind]);
  const isAllowed = ({ name }: FaultType): boolean => names.includes(name);
  const durationMs = Math.min(2 ** 32, Math.ceil(Math.max(calmMs, 1) * pick(random, [1, 1, 1, 4])));
  // The user's own processes are under test, so every seed disturbs them.
  const own = shuffled(random, appFaults.filter(isAllowed)).filter((_, i) => i === 0 || chance(random, 40));
  const others = [...processFaults, ...networkFaults, ...diskFaults, ...operatorActions].filter(isAllowed);
  const othersCount = own.length > 0 && chance(random, 40) ? 0 : logUniform(random, 1, 10);
  return [
    // A Raft message that triggers a fault may never be sent.
    ...planFaults(random, { types: own, count: logUniform(random, 2, 10), durationMs }).map((fault) => ({
      ...fault,
      trigger: undefined,
    })),
    ...planFaults(random, { types: drawFaultTypes(random, others), count: othersCount, durationMs }),
  ].sort((a, b) => a.atMs - b.atMs);
}
