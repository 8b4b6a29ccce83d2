/**
 * Draws everything that varies between seeds: the workloads, the cluster, its settings and the
 * fault plan. Each seed enables only a subset of what exists, which is known as swarm testing.
 */
import type { Random } from '@quorate/base';
import { memberDefaults } from '@quorate/server';
import { connectionFaults } from '../apps/connection-faults.ts';
import { chance, evenChance, forkRandom, logUniform, pick, shuffled } from '../cluster/random.ts';
import type { SimConfig } from '../cluster/sim-cluster.ts';
import { drawTinyBudget, type TinyBudget } from '../cluster/tiny-budget.ts';
import { faultTypes } from '../faults/fault-types.ts';
import type { FaultType, PlannedFault } from '../faults/injector.ts';
import { addClientTriggers, drawFaultTypes, planFaults, planReactions } from '../faults/plan.ts';
import { calmWorkload } from '../workloads/topology/calm.ts';
import type { WorkloadType } from '../workloads/workload.ts';
import { workloadTypes } from '../workloads/workload-types.ts';

export interface SeedSettings {
  readonly size: number;
  readonly config: SimConfig;
  readonly isLowLatency: boolean;
  readonly variesDisks: boolean;
  readonly tinyBudget: TinyBudget | undefined;
  readonly workloads: readonly WorkloadType[];
  readonly faultsMs: number;
  readonly plan: readonly PlannedFault[];
}

/** Settings that apply even if the seed does not draw them. */
export interface ForcedSettings {
  /** Turns on local reads and their workload. */
  readonly localReads?: boolean | undefined;
  /** Shrinks the members' byte budgets, so that calls wait for memory. */
  readonly tinyBudget?: boolean | undefined;
}

/**
 * The kinds of seeds, and the share of each in percent. `core` sends requests straight to the
 * members. The client workloads run with `remote` clients, or over the topology of that name. Any
 * other kind is a workload that runs alone. Seeds that cost more CPU time get a smaller share.
 */
const seedKinds = { core: 36, remote: 20, embedded: 4, 'shared-directory': 14, fleet: 10, deployer: 5, standby: 11 };
const clientKinds: readonly string[] = ['remote', 'embedded', 'shared-directory', 'fleet'];
/** In bytes, ascending. A member's other memory limits scale with its log window. */
const logWindowSizes = [500, 4_000, 2 ** 26];

/** `required` names a workload that must run. */
export function drawSettings(seed: number, required?: string, forced: ForcedSettings = {}): SeedSettings {
  const { localReads = false } = forced;
  const workloads = drawWorkloads(seed, required, localReads);
  const random = forkRandom(seed, 'settings');
  const testsClient = workloads.some((type) => type.testsClient === true);
  const sizes = testsClient ? [1, 1, 1, 2, 3, 3] : [1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5];
  const size = pick(random, workloads.find((type) => type.sizes !== undefined)?.sizes ?? sizes);
  const overrides = workloads.map((type) => type.settings?.(forkRandom(seed, `settings of ${type.name}`)));
  const config: SimConfig = Object.assign(
    drawConfig(random),
    testsClient && drawClientConfig(random),
    { localReads: localReads || chance(forkRandom(seed, 'local reads'), 20) },
    ...overrides,
  );
  // Clients have faults of their own, and only idle while the members are down.
  const drawnMs = logUniform(random, 3_000, testsClient ? 7_000 : 10_000);
  const faultsMs = Math.max(drawnMs, ...workloads.map(({ faultsMsMin = 0 }) => faultsMsMin));
  const mayRestart = chance(random, 65);
  const allowed = faultTypes
    .filter(({ restarts = false }) => mayRestart || !restarts)
    .filter(({ name }) => !workloads.some(({ excludes }) => excludes?.includes(name)));
  const types = balanced(
    drawFaultTypes(random, allowed),
    drawFaultTypes(random, [...new Set(workloads.flatMap(({ faults }) => faults ?? []))]),
  );
  // Rare events need a cluster that makes progress, so some seeds that wait for them are calmer.
  const reacts = size > 1 && chance(random, 60);
  const gapMs = logUniform(random, testsClient ? 600 : 150, testsClient ? 2_000 : 1_000);
  // Without a calm start, few faults would hit a settled leader or state that takes time to build.
  const calmMs = Math.round(faultsMs * pick(random, [0, 0.2, 0.4]));
  const durationMs = faultsMs - calmMs;
  const count = Math.ceil(durationMs / gapMs / (reacts ? pick(random, [1, 2, 4]) : 1));
  let plan = planFaults(random, { types, count, durationMs }).map((fault) => ({
    ...fault,
    atMs: calmMs + fault.atMs,
  }));
  // A fault that is in progress when the quorum is healed stays in place outside of it.
  if (chance(random, 50)) plan.push({ ...plan.pop()!, atMs: faultsMs - logUniform(random, 1, 300) });
  if (reacts) plan.push(...planReactions(random, { types, durationMs: faultsMs }, plan.length));
  if (testsClient) plan = addClientTriggers(random, plan, { types: connectionFaults, durationMs: faultsMs });
  if (workloads.includes(calmWorkload)) plan = [];
  const isLowLatency = chance(random, 20);
  // A slow store with the smallest write buffers applies less than the client workloads write. Its
  // member would lag more and more, and an application that embeds it could never complete a call.
  const variesDisks = chance(random, 60) && !(testsClient && config.logWindowBytesMax === logWindowSizes[0]);
  const budgetRandom = forkRandom(seed, 'budget');
  const isTiny =
    (chance(budgetRandom, 37) || forced.tinyBudget === true) &&
    !workloads.some((type) => type.needsFullBudget === true);
  const tinyBudget = isTiny ? drawTinyBudget(budgetRandom) : undefined;
  return { size, config, isLowLatency, variesDisks, tinyBudget, workloads, faultsMs, plan };
}

/** Joins two lists of fault types, so that both have the same total weight. */
function balanced(a: readonly FaultType[], b: readonly FaultType[]): FaultType[] {
  const scaled = (types: readonly FaultType[], others: readonly FaultType[]): FaultType[] => {
    const factor = others.reduce((sum, { weight }) => sum + weight, 0) || 1;
    return types.map((type) => ({ ...type, weight: type.weight * factor }));
  };
  return [...scaled(a, b), ...scaled(b, a)];
}

function drawWorkloads(seed: number, required: string | undefined, localReads: boolean): WorkloadType[] {
  const chosen = workloadTypes.filter(({ name }) => name === required);
  if (required !== undefined && chosen.length === 0) {
    throw new Error(`unknown workload ${required}; use one of ${workloadTypes.map(({ name }) => name).join(', ')}`);
  }
  const kind = drawKind(seed, chosen[0]);
  const isClientSeed = clientKinds.includes(kind);
  chosen.push(...workloadTypes.filter((type) => type.name === kind && type !== chosen[0]));
  const random = forkRandom(seed, 'workloads');
  const candidates = workloadTypes.filter(
    ({ name, testsClient = false, excludes = [] }) =>
      testsClient === isClientSeed && !(name in seedKinds) && !excludes.includes(kind),
  );
  const drawn = candidates.filter(
    (type) =>
      evenChance(seed, workloadTypes.indexOf(type) + 1, type.percent) || (localReads && type.name === 'local-reads'),
  );
  // A workload with few companions goes first, or the others would nearly always rule it out.
  const rankOf = (type: WorkloadType): number => (type.companions === undefined && type !== calmWorkload ? 1 : 0);
  for (const type of shuffled(random, drawn).sort((a, b) => rankOf(a) - rankOf(b))) {
    if (chosen.every((other) => areCompatible(type, other))) chosen.push(type);
  }
  return workloadTypes.filter((type) => chosen.includes(type));
}

/** Draws one of the kinds in which `required` can run, evenly spread over consecutive seeds. */
function drawKind(seed: number, required: WorkloadType | undefined): string {
  if (required !== undefined && required.name in seedKinds) return required.name;
  if (required !== undefined && required.testsClient !== true) return 'core';
  const fits = (kind: string): boolean =>
    required === undefined ||
    (clientKinds.includes(kind) &&
      required.excludes?.includes(kind) !== true &&
      workloadTypes.every((type) => type.name !== kind || areCompatible(type, required)));
  const kinds = Object.entries(seedKinds).filter(([kind]) => fits(kind));
  const total = kinds.reduce((sum, [, percent]) => sum + percent, 0);
  let sum = 0;
  for (const [kind, percent] of kinds) {
    sum += percent;
    if (evenChance(seed, 0, (100 * sum) / total)) return kind;
  }
  return kinds[0]![0];
}

function areCompatible(a: WorkloadType, b: WorkloadType): boolean {
  const rulesOut = (one: WorkloadType, other: WorkloadType): boolean =>
    one.excludes?.includes(other.name) === true ||
    one.companions?.includes(other.name) === false ||
    (other.changesMembers === true && (one.changesMembers === true || one.needsFixedMembers === true));
  return a !== b && !rulesOut(a, b) && !rulesOut(b, a);
}

function drawClientConfig(random: Random): SimConfig {
  return {
    exactlyOnce: chance(random, 35) ? 'off' : memberDefaults.exactlyOnce,
    requestTimeoutBaseMs: memberDefaults.requestTimeoutBaseMs,
    // The members' rare paths cost CPU time, and the core seeds cover them.
    ...(chance(random, 85) && {
      snapshotCount: 10_000,
      indexFileVersionsMin: 10_000,
      walSegmentBytes: 65_536,
      backendBatchLimit: 1_000,
      backendBatchIntervalMs: 1_000,
    }),
  };
}

/** Tiny limits make rare paths common: snapshots, spilled logs, saved indexes and timeouts. */
function drawConfig(random: Random): SimConfig {
  const between = (min: number, max: number): number => logUniform(random, min, max);
  return {
    electionMs: pick(random, [500, 500, 1_000]),
    requestTimeoutBaseMs: pick(random, [0, 0, 500, 5_000, 5_000]),
    preVote: chance(random, 90),
    initialElectionTickAdvance: chance(random, 80),
    snapshotCount: chance(random, 55) ? between(2, 100) : 10_000,
    snapshotCatchUpEntries: between(1, 40),
    snapshotBytesPerSecond: chance(random, 60) ? 0 : between(10_000, 100_000),
    keptLogBytes: pick(random, [0, 0, 0, -1, 2_000, 2 ** 30]),
    logWindowBytesMax: pick(random, logWindowSizes),
    walSegmentBytes: 4_096 * between(1, 8),
    backendBatchIntervalMs: between(5, 2_000),
    backendBatchLimit: between(1, 1_000),
    compactionBatchLimit: between(1, 30),
    compactionSleepMs: between(1, 50),
    applySliceMs: chance(random, 75) ? 0 : 4,
    applySliceKeys: between(1, 5),
    indexFileVersionsMin: between(1, 60),
    watchProgressIntervalMs: between(200, 5_000),
    scrubIntervalMs: between(2_000, 30_000),
    initialCorruptCheck: chance(random, 10),
    corruptCheckMs: chance(random, 20) ? between(500, 5_000) : 0,
    compactHashCheck: chance(random, 20),
    compactHashCheckMs: between(500, 5_000),
    autoCompaction: chance(random, 20)
      ? { mode: 'periodic', periodMs: 10_000, versionsMax: between(10, 100) }
      : undefined,
  };
}
