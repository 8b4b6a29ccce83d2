/** Draws a fault plan: which types occur, how often, when, and in reaction to which events. */
import type { Random } from '@quorate/base';
import { chance, logUniform, pick, pickByWeight, pickWeighted } from '../cluster/random.ts';
import type { EventSource } from '../process-events.ts';
import type { FaultType, PlannedFault } from './injector.ts';
import { messageTriggers, rareTriggers } from './triggers.ts';

export interface PlanOptions {
  readonly types: readonly FaultType[];
  readonly count: number;
  readonly durationMs: number;
}

/**
 * Enables a random subset of `types`, with random weights. Leaving types out matters: frequent
 * crashes, for example, would clear any state that another fault leaves stuck.
 */
export function drawFaultTypes(random: Random, types: readonly FaultType[]): FaultType[] {
  const percent = pick(random, [15, 30, 50, 80]);
  const enabled = types.filter(() => chance(random, percent));
  if (types.length > 0) enabled.push(pickByWeight(random, types));
  return enabled.map((type) => ({ ...type, weight: type.weight * logUniform(random, 1, 8) }));
}

export function planFaults(random: Random, { types, count, durationMs }: PlanOptions): PlannedFault[] {
  if (types.length === 0) return [];
  const triggerPercent = pick(random, [0, 20, 50]);
  const aims = pick<PlannedFault['aim'][]>(random, [
    ['follower'],
    ['leader', undefined],
    ['leader', undefined, undefined],
    [undefined],
  ]);
  let previousMs = 0;
  const faults = Array.from({ length: count }, () => {
    // Faults often come in bursts, so that one strikes during the recovery from another.
    const atMs = chance(random, 25) ? previousMs + logUniform(random, 1, 500) : random.below(durationMs);
    previousMs = atMs;
    const trigger = chance(random, triggerPercent) ? pick(random, messageTriggers) : undefined;
    return { atMs, type: pickByWeight(random, types), seed: random.below(2 ** 32), trigger, aim: pick(random, aims) };
  });
  return faults.sort((a, b) => a.atMs - b.atMs).map((fault, id) => ({ ...fault, id }));
}

/**
 * Plans up to four faults for each of a random subset of the rare events, so that every kind of
 * event gets the same share however rare it is. Those whose event never occurs have no effect.
 */
export function planReactions(
  random: Random,
  { types, durationMs }: Omit<PlanOptions, 'count'>,
  firstId: number,
): PlannedFault[] {
  const percent = pick(random, [50, 100]);
  return rareTriggers
    .filter(() => chance(random, percent))
    .flatMap((trigger) => Array.from({ length: 1 + random.below(4) }, () => trigger))
    .map((trigger, i) => ({
      id: firstId + i,
      atMs: random.below(durationMs),
      type: pickByWeight(random, types),
      seed: random.below(2 ** 32),
      trigger,
    }));
}

/** Plans faults that each wait for a step of the recovery from an earlier one. */
export function planOverlaps(random: Random, options: PlanOptions, firstId = 0): PlannedFault[] {
  return planFaults(random, options).map((fault) => ({
    ...fault,
    id: firstId + fault.id,
    // Those that start to wait together strike at consecutive steps.
    atMs: logUniform(random, 1, options.durationMs),
    aim: pick(random, [undefined, undefined, 'leader', 'follower'] as const),
    trigger: 'recovery',
  }));
}

/**
 * Makes some faults of `plan` wait for events of clients, and adds up to a few per second of
 * `types`, which should be cheap to recover from. Types and events are paired at random.
 */
export function addClientTriggers(
  random: Random,
  plan: readonly PlannedFault[],
  { types, durationMs }: Omit<PlanOptions, 'count'>,
): PlannedFault[] {
  if (chance(random, 15)) return [...plan];
  const sources = (['request', 'response', 'timer', 'write'] as const).map((source): [EventSource, number] => [
    source,
    (source === 'request' || source === 'response' ? 2 : 1) * logUniform(random, 1, 8),
  ]);
  const percent = pick(random, [40, 70, 100]);
  const count = Math.ceil((pick(random, [0, 0.5, 1.5, 4]) * durationMs) / 1_000);
  const added = planFaults(random, { types: drawFaultTypes(random, types), count, durationMs });
  const waiting = (fault: PlannedFault): PlannedFault => ({
    ...fault,
    trigger: undefined,
    clientTrigger: pickWeighted(random, sources),
  });
  // A fault that waits for a rare Raft message keeps doing so, and the last ones need no trigger.
  const canWait = ({ trigger, atMs }: PlannedFault): boolean =>
    !rareTriggers.includes(trigger!) && atMs < durationMs - 300;
  return [
    ...plan.map((fault) => (canWait(fault) && chance(random, percent) ? waiting(fault) : fault)),
    ...added.map((fault) => waiting({ ...fault, id: plan.length + fault.id })),
  ];
}
