/** Maps the public kinds of faults to fault types, and plans the faults of a seed. */
import type { Random } from '@quorate/base';
import { appFaults } from '../apps/app-faults.ts';
import { connectionFaults } from '../apps/connection-faults.ts';
import { chance, forkRandom, logUniform, pick, pickByWeight, shuffled } from '../cluster/random.ts';
import { diskFaults } from '../faults/disk-faults.ts';
import type { FaultType, PlannedFault } from '../faults/injector.ts';
import { networkFaults } from '../faults/network-faults.ts';
import { operatorActions } from '../faults/operator-actions.ts';
import { drawFaultTypes, planFaults } from '../faults/plan.ts';
import { processFaults } from '../faults/process-faults.ts';
import type { EventSource } from '../process-events.ts';
import type { FaultKind, Settings } from './options.ts';
import { clockSkew, lateWrite, longPause, lostResponse, missedHistory } from './targeted-faults.ts';

/** What the run without random faults did, which shows where to place them. */
export interface Baseline {
  /** Virtual duration of the user's `run` function. */
  readonly runMs: number;
  readonly eventTotals: ReadonlyMap<EventSource, number>;
  readonly hasWatchers: boolean;
}

export const typeNamesByKind: Readonly<Record<FaultKind, readonly string[]>> = {
  'process-crash': ['app-crash'],
  'process-pause': ['app-pause', 'long-pause'],
  'process-partition': ['app-partition', 'late-write', 'lost-response'],
  'connection-reset': ['connection-reset', 'flaky-connections', 'message-reset'],
  'member-crash': ['crash', 'power-failure', 'outage', 'restart'],
  'member-pause': ['pause'],
  'member-partition': ['partition', 'one-way-partition', 'partial-partition', 'slow-link', 'packet-loss'],
  'slow-disk': ['slow-disk', 'stalled-disk'],
  'leader-transfer': ['move-leader'],
  compaction: ['compact'],
};

const memberFaults = [...processFaults, ...networkFaults, ...diskFaults, ...operatorActions];
/** The crashes inside a member's code, which also take down the process that embeds it. */
const storageCrashes = processFaults.filter(({ name }) => name === 'crash-point' || name === 'interrupted-sync');

export function planOf(seed: number, settings: Settings, baseline: Baseline): PlannedFault[] {
  if (seed === 0) return [];
  const { faults, embedded, members, clockSkewMs } = settings;
  const { runMs, hasWatchers } = baseline;
  const random = forkRandom(seed, 'aims');
  const names = typeNamesOf(settings);
  const allowed = (types: readonly FaultType[]): FaultType[] => types.filter(({ name }) => names.includes(name));
  const resets = faults.includes('connection-reset') && !embedded;
  const own = allowed(appFaults);
  const named = (name: string): FaultType[] => own.filter((type) => type.name === name);
  const after = (sources: EventSource[], types: readonly FaultType[]): PlannedFault[] =>
    planTriggered(random, sources, allowed(types), baseline);
  const canMissHistory = hasWatchers && names.includes('app-partition') && names.includes('compact');
  const groups = [
    // Crash after a commit, to separate a write from the step that completes it. Services publish commit
    // events too. An embedded member responds in the turn in which it commits, so also crash after its requests.
    after(embedded ? ['request', 'commit'] : ['commit'], named('app-crash')),
    after([embedded ? 'proposal' : 'commit'], [lostResponse(resets)]),
    // Delay the process after a read, so that the result becomes stale.
    after(embedded ? ['read', 'proposal'] : ['read'], [...named('app-pause'), lateWrite]),
    // Also pause the process for long after a read, because a partition does not delay its calls to a service.
    // Do that only once after a read of the store: a second paused replica could stop the quorum.
    after(['read'], [longPause]).slice(0, 1),
    after(['service-read'], [longPause]).slice(0, 3),
    // Delay a write. Pause an embedded replica instead of partitioning it, which would lose the write.
    embedded ? after(['proposal'], [longPause]).slice(0, 1) : after(['read', 'proposal'], [lateWrite]),
    embedded ? after(['request'], storageCrashes) : [],
    planSpread(random, missedHistory(resets), canMissHistory ? 1 + random.below(3) : 0, runMs),
    [
      ...(chance(random, 50) ? after(['request', 'response', 'timer'], [...own, ...connectionFaults]) : []),
      ...planTimed(forkRandom(seed, 'plan'), own, allowed(memberFaults), runMs),
    ],
  ].filter((group) => group.length > 0);
  // One fault can hide the damage of another: a crash, for example, reloads a stale cache. So the
  // groups take turns, and half of the seeds have no other. Replicas do nothing while faults overlap.
  const isMixed = chance(random, embedded && members > 1 ? 25 : 50);
  const chosen = groups.filter((_, i) => i === seed % groups.length || (isMixed && chance(random, 50)));
  const skews = planSpread(random, clockSkew(clockSkewMs), clockSkewMs > 0 ? 2 + random.below(4) : 0, runMs);
  // Some clocks are wrong from the start.
  return [...skews.map((skew, i) => (i < 2 ? { ...skew, atMs: 0 } : skew)), ...chosen.flat()];
}

function typeNamesOf({ faults, embedded, members }: Settings): string[] {
  const names = faults.flatMap((kind) => typeNamesByKind[kind]);
  if (!embedded) return names;
  if (names.includes('app-crash') || names.includes('crash')) names.push(...storageCrashes.map(({ name }) => name));
  // An embedded member has no client connections, and `main` has no code for a graceful shutdown.
  const unfit = ['flaky-connections', 'message-reset', 'restart'];
  if (members === 1) unfit.push(...typeNamesByKind['process-partition'], ...typeNamesByKind['member-partition']);
  return names.filter((name) => !unfit.includes(name));
}

/**
 * Plans faults that wait for events. Most name their event by its position, because earlier faults
 * delay it: by time, all would be due at the first restart. The others favor rare kinds of events.
 */
function planTriggered(random: Random, sources: EventSource[], types: FaultType[], baseline: Baseline): PlannedFault[] {
  const { eventTotals, runMs } = baseline;
  const seen = sources.filter((source) => eventTotals.has(source));
  return Array.from({ length: types.length * seen.length === 0 ? 0 : logUniform(random, 2, 10) }, (_, id) => {
    const clientTrigger = pick(random, seen);
    const fault = { id, type: pickByWeight(random, types), seed: random.below(2 ** 32), clientTrigger };
    // Some kinds occur only at startup.
    if (chance(random, 30)) return { ...fault, atMs: pick(random, [0, random.below(spanOf(runMs))]) };
    return { ...fault, atMs: 0, ordinal: 1 + random.below(eventTotals.get(clientTrigger)!) };
  });
}

function planSpread(random: Random, type: FaultType, length: number, runMs: number): PlannedFault[] {
  return Array.from({ length }, (_, id) => ({
    id,
    type,
    seed: random.below(2 ** 32),
    atMs: random.below(spanOf(runMs)),
  }));
}

/** Spreads faults over `calmMs`. Faults prolong a run, so some plans are longer. */
function planTimed(random: Random, ownTypes: FaultType[], others: FaultType[], calmMs: number): PlannedFault[] {
  const durationMs = spanOf(calmMs * pick(random, [1, 1, 1, 4]));
  // The user's own processes are under test, so every seed disturbs them.
  const own = shuffled(random, ownTypes).filter((_, i) => i === 0 || chance(random, 40));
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

/** Returns a duration as a valid bound for a random integer. */
function spanOf(durationMs: number): number {
  return Math.min(2 ** 32, Math.ceil(Math.max(durationMs, 1)));
}
