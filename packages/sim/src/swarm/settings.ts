/**
 * Draws everything that varies between seeds: the workloads, the cluster, its settings and the
 * fault plan. Each seed enables only a subset of what exists, which is known as swarm testing.
 */
import type { Random } from '@quorate/base';
import { memberDefaults } from '@quorate/server';
import { connectionFaults } from '../apps/connection-faults.ts';
import { chance, forkRandom, logUniform, pick } from '../cluster/random.ts';
import type { SimClusterOptions, SimConfig } from '../cluster/sim-cluster.ts';
import { drawTinyBudget } from '../cluster/tiny-budget.ts';
import { faultTypes } from '../faults/fault-types.ts';
import type { FaultType, PlannedFault } from '../faults/injector.ts';
import { addClientTriggers, drawFaultTypes, planFaults, planOverlaps, planReactions } from '../faults/plan.ts';
import { drawLoadShape, type LoadShape, steadyLoad } from '../workloads/client/load-shape.ts';
import { calmWorkload } from '../workloads/topology/calm.ts';
import type { WorkloadType } from '../workloads/workload.ts';
import { workloadTypes } from '../workloads/workload-types.ts';
import { drawWorkloads, kindsFor, type SeedKind } from './seed-kinds.ts';
import { drawSmallLimits, type SmallLimits } from './small-limits.ts';

export interface SeedSettings extends Omit<SimClusterOptions, 'seed'> {
  readonly kind: SeedKind;
  readonly limits: readonly SmallLimits[];
  readonly workloads: readonly WorkloadType[];
  readonly load: LoadShape;
  readonly faultsMs: number;
  readonly plan: readonly PlannedFault[];
}

/** Settings that apply even if the seed does not draw them. */
export interface ForcedSettings {
  readonly kind?: SeedKind | undefined;
  /** Turns on local reads and their workload. */
  readonly localReads?: boolean | undefined;
  /** Shrinks the members' byte budgets, so that calls wait for memory. */
  readonly tinyBudget?: boolean | undefined;
  /** Shrinks the limits in about half of the modules, unless the seed is calm or does not test the client. */
  readonly smallLimits?: boolean | undefined;
}

/** Cluster sizes. One member is the cheapest, so client workloads that need more ask for them. */
const sizesByKind = { core: [1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5], remote: [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 3] };
/** In bytes, ascending. A member's other memory limits scale with its log window. */
const logWindowSizes = [500, 4_000, 2 ** 26];

/** `workload` names the main workload, which is otherwise drawn. */
export function drawSettings(seed: number, workload?: string, forced: ForcedSettings = {}): SeedSettings {
  const { localReads = false } = forced;
  const candidates = workloadTypes.filter(
    ({ name }) => forced.kind === undefined || kindsFor(name).includes(forced.kind),
  );
  const main = workload ?? pick(forkRandom(seed, 'main workload'), candidates).name;
  const kind = forced.kind ?? kindsFor(main)[0]!;
  const workloads = drawWorkloads(seed, kind, localReads ? [main, 'local-reads'] : [main]);
  const random = forkRandom(seed, 'settings');
  const [testsClient, isRemote] = [kind !== 'core', kind === 'remote'];
  const size = pick(random, workloads.find(({ sizes }) => sizes)?.sizes ?? sizesByKind[isRemote ? 'remote' : 'core']);
  const overrides = workloads.map((type) => type.settings?.(forkRandom(seed, `settings of ${type.name}`)));
  const drawn = drawConfig(random);
  const config: SimConfig = Object.assign(
    drawn,
    testsClient && drawClientConfig(random, drawn),
    { localReads: localReads || chance(forkRandom(seed, 'local reads'), 20) },
    ...overrides,
  );
  const scale = isRemote ? Math.max(...workloads.map(({ remoteScale = 1 }) => remoteScale)) : 1;
  const drawnMs = scale * logUniform(random, 3_000, testsClient && !isRemote ? 7_000 : 10_000);
  const activeMs = Math.max(drawnMs, ...workloads.map(({ faultsMsMin = 0 }) => faultsMsMin));
  // Clients have faults of their own, and only wait while their only member is down.
  const sparesMembers = isRemote && size === 1 && chance(random, 60);
  const mayRestart = chance(random, 65);
  const allowed = faultTypes
    .filter(({ restarts = false }) => mayRestart || !restarts)
    .filter(({ name }) => !workloads.some(({ excludes }) => excludes?.includes(name)));
  const types = balanced(
    drawFaultTypes(random, sparesMembers ? [] : allowed),
    drawFaultTypes(random, [...new Set(workloads.flatMap(({ faults }) => faults ?? []))]),
  );
  // Rare events need a cluster that makes progress, so some seeds that wait for them are calmer.
  const reacts = size > 1 && chance(random, 60);
  const gapMs = testsClient ? logUniform(random, 600, isRemote ? 4_000 : 2_000) : logUniform(random, 150, 1_000);
  // Without a calm start, few faults would hit a settled leader or state that takes time to build.
  const calmMs = Math.round(activeMs * pick(random, [0, 0.2, 0.4]));
  const durationMs = activeMs - calmMs;
  const count = Math.ceil(durationMs / gapMs / (reacts ? pick(random, [1, 2, 4]) : 1));
  let plan = planFaults(random, { types, count, durationMs }).map((fault) => ({
    ...fault,
    atMs: calmMs + fault.atMs,
  }));
  // A fault that is in progress when the quorum is healed stays in place outside of it.
  if (chance(random, 50) && plan.length > 0) plan.push({ ...plan.pop()!, atMs: activeMs - logUniform(random, 1, 300) });
  if (reacts) plan.push(...planReactions(random, { types, durationMs: activeMs }, plan.length));
  if (testsClient) plan = addClientTriggers(random, plan, { types: connectionFaults, durationMs: activeMs });
  const overlaps = { types, durationMs: activeMs, count: pick(random, [0, 0, 1, 2, 4]) };
  plan.push(...planOverlaps(random, overlaps, plan.length));
  if (workloads.includes(calmWorkload)) plan = [];
  const load = isRemote ? drawLoadShape(random, activeMs) : steadyLoad;
  // No planned fault starts in an idle period, so that sessions and connections can grow old.
  const { atMs: idleAtMs = 0, forMs: idleMs = 0 } = load.idle ?? {};
  plan = plan.map((fault) => (fault.atMs < idleAtMs ? fault : { ...fault, atMs: fault.atMs + idleMs }));
  const isLowLatency = chance(random, 20);
  // A slow store with the smallest write buffers applies less than the client workloads write. Its
  // member would lag more and more, and an application that embeds it could never complete a call.
  const variesDisks = chance(random, 60) && !(testsClient && config.logWindowBytesMax === logWindowSizes[0]);
  const budgetRandom = forkRandom(seed, 'budget');
  const isTiny =
    (chance(budgetRandom, 37) || forced.tinyBudget === true) &&
    !workloads.some((type) => type.needsFullBudget === true);
  const tinyBudget = isTiny ? drawTinyBudget(budgetRandom) : undefined;
  // Calm seeds bound the latency of calls, which small batches and pages multiply.
  const mayShrink = testsClient && !workloads.includes(calmWorkload);
  const shrinks = mayShrink && (chance(forkRandom(seed, 'limits'), 50) || forced.smallLimits === true);
  const limits = shrinks ? drawSmallLimits(seed) : [];
  const faultsMs = activeMs + idleMs;
  return { kind, size, config, isLowLatency, variesDisks, tinyBudget, limits, workloads, load, faultsMs, plan };
}

/** Joins two lists of fault types, so that both have the same total weight. */
function balanced(a: readonly FaultType[], b: readonly FaultType[]): FaultType[] {
  const scaled = (types: readonly FaultType[], others: readonly FaultType[]): FaultType[] => {
    const factor = others.reduce((sum, { weight }) => sum + weight, 0) || 1;
    return types.map((type) => ({ ...type, weight: type.weight * factor }));
  };
  return [...scaled(a, b), ...scaled(b, a)];
}

function drawClientConfig(random: Random, { compactionBatchLimit, compactionSleepMs }: SimConfig): SimConfig {
  return {
    // At least 200 rows/s, so that the compaction of a dense load finishes within the time limit.
    compactionSleepMs: Math.min(compactionSleepMs!, 5 * compactionBatchLimit!),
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
