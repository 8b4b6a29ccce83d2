/**
 * Runs one seed through all phases: startup, load, faults, healing, convergence and checks.
 * Everything derives from the seed, and a failure prints the command that reproduces it.
 */
import { SeededRandom } from '@quorate/base';
import type { Operation } from '@quorate/checker';
import { memberDefaults } from '@quorate/server';
import { endFaults, injectFault, keepAlive, type PlannedFault } from './faults.ts';
import { LeaseClient } from './lease-client.ts';
import { everything, type Scenario } from './scenario.ts';
import { SimCluster } from './sim-cluster.ts';
import { WatchClient } from './watch-client.ts';
import { Client } from './workload.ts';

export interface SeedOptions {
  readonly seed: number;
  /** Defaults to {@link everything}. */
  readonly scenario?: Scenario;
  /** Number of members; random by default. */
  readonly size?: number;
  /** Number of faults; random by default. */
  readonly faultCount?: number;
  /** Indexes of planned faults to skip, for shrinking. */
  readonly without?: ReadonlySet<number>;
}

export interface SeedReport {
  readonly seed: number;
  readonly size: number;
  readonly faultCount: number;
  readonly crashCount: number;
  readonly operationCount: number;
  readonly okCount: number;
  /** Number of calls rejected for lack of space. */
  readonly noSpaceCount: number;
  /** The revision up to which history was compacted. */
  readonly compactRevision: number;
  /** Number of calls that reached a member while it was partway through applying a long entry. */
  readonly midEntryCount: number;
  readonly leaseCount: number;
  readonly watchEventCount: number;
  readonly virtualMs: number;
  /** Trace digest, identical for all runs of a seed. */
  readonly digest: string;
  /** Number of times each crash point was reached. */
  readonly hits: ReadonlyMap<string, number>;
}

/**
 * A seed found a violation. The message has the command that reproduces it, the fault plan and the
 * last events.
 */
export class SeedFailure extends Error {
  constructor(
    options: SeedOptions,
    complaint: string,
    plan: readonly PlannedFault[],
    cluster: SimCluster,
    cause?: unknown,
  ) {
    super(
      [
        complaint,
        `reproduce with: SIM_SEED=${options.seed} npm run test:sim (${(options.scenario ?? everything).name})`,
        `trace ${cluster.trace.digest}, ${cluster.describe()}`,
        `faults:\n${plan.map(({ atMs, fault }, i) => `  ${i} at ${atMs} ms ${JSON.stringify(fault)}`).join('\n')}`,
        `last events:\n  ${cluster.trace.tail.slice(-40).join('\n  ')}`,
      ].join('\n'),
      { cause },
    );
    this.name = 'SeedFailure';
  }
}

/** Time limits of the phases, in virtual milliseconds. */
const leaderLimitMs = 30_000;
const convergeLimitMs = 120_000;
/** The workload's longest lease TTL, plus two election timeouts, plus two seconds. */
const leaseLimitMs = 5_000 + 2 * memberDefaults.electionMs + 2_000;

export async function runSeed(options: SeedOptions): Promise<SeedReport> {
  const scenario = options.scenario ?? everything;
  const random = new SeededRandom(options.seed ^ scenario.salt);
  const drawn = scenario.drawSize(random);
  const size = options.size ?? drawn;
  const cluster = new SimCluster({ seed: options.seed, size, config: scenario.drawConfig(random) });
  const all = scenario.plan(random, { size, count: options.faultCount });
  const plan = all.filter((_, i) => options.without?.has(i) !== true);
  let counts: ClientCounts;
  try {
    counts = await runPhases(cluster, plan, { random, scenario });
  } catch (error) {
    throw new SeedFailure(options, String(error), plan, cluster, error);
  }
  const violations = cluster.checkAll();
  if (violations.length > 0) throw new SeedFailure(options, violations.slice(0, 10).join('\n'), plan, cluster);
  return { ...report(options.seed, cluster, plan.length), ...counts };
}

/** Counts from the lease and watch clients. */
type ClientCounts = Pick<SeedReport, 'leaseCount' | 'watchEventCount'>;

async function runPhases(
  cluster: SimCluster,
  plan: readonly PlannedFault[],
  { random, scenario }: { readonly random: SeededRandom; readonly scenario: Scenario },
): Promise<ClientCounts> {
  const { scheduler, history, members } = cluster;
  cluster.start();
  if (scenario.isEager === true) cluster.useLowLatency();
  const keyCount = 3 + random.below(10);
  const clients = Array.from({ length: scenario.isEager === true ? 2 : 4 + random.below(5) }, (_, i) => {
    const options = { scheduler, random: cluster.random, history, members, keyCount };
    if (scenario.isEager === true)
      return new Client(`c${i}`, { ...options, pickMember: () => cluster.leader(), pauseMs: 1 });
    return new Client(`c${i}`, { ...options, pauseMs: 20 + random.below(80) });
  });
  const common = { scheduler, random: cluster.random, members, truth: cluster.truth };
  const watchers = Array.from({ length: 2 }, (_, i) => new WatchClient({ ...common, name: `watcher ${i}` }));
  const leases = new LeaseClient(common);
  for (const client of [...clients, ...watchers, leases]) client.start();
  for (const { atMs, fault } of plan) scheduler.after(atMs, () => injectFault(cluster, fault));
  const stopRestarts = keepAlive(cluster);
  await cluster.run(scenario.disturbedMs);
  stopRestarts();
  endFaults(cluster);
  // Liveness: once all faults are cleared, a leader is elected, clients are served and all members
  // converge.
  await cluster.runUntil('a leader after the faults', () => cluster.leader() !== undefined, leaderLimitMs);
  const before = history.okCount;
  await cluster.runUntil('clients served after the faults', () => history.okCount > before + 5, leaderLimitMs);
  for (const client of clients) client.stop();
  for (const client of [...watchers, leases]) client.calm();
  await cluster.run(10_000);
  await cluster.runUntil('all members converged', () => cluster.converged(), convergeLimitMs);
  const wrong = [...cluster.checkLeases(), ...cluster.checkAlarms()];
  leases.stop();
  await cluster.runUntil('all leases gone', () => cluster.hasNoLeases && cluster.converged(), leaseLimitMs);
  await cluster.runUntil('watchers caught up', () => watchers.every((watcher) => watcher.isCurrent), convergeLimitMs);
  wrong.push(...leases.check());
  if (wrong.length > 0) throw new Error(wrong.slice(0, 10).join('\n'));
  return { leaseCount: leases.count, watchEventCount: watchers.reduce((sum, { eventCount }) => sum + eventCount, 0) };
}

function report(seed: number, cluster: SimCluster, faultCount: number): Omit<SeedReport, keyof ClientCounts> {
  const hits = new Map<string, number>();
  let crashCount = 0;
  for (const member of cluster.members) {
    crashCount += member.crashCount;
    for (const [name, count] of member.hits) hits.set(name, (hits.get(name) ?? 0) + count);
  }
  return {
    seed,
    size: cluster.members.length,
    faultCount,
    crashCount,
    operationCount: cluster.history.operations.length,
    okCount: cluster.history.okCount,
    noSpaceCount: cluster.history.operations.filter(isNoSpace).length,
    compactRevision: cluster.members[0]?.running?.state.store.compactRevision ?? 0,
    midEntryCount: cluster.history.midEntryCount,
    virtualMs: cluster.scheduler.nowMs,
    digest: cluster.trace.digest,
    hits,
  };
}

function isNoSpace({ outcome }: Operation): boolean {
  return outcome.at === 'refused' && outcome.reason === 'noSpace';
}

/**
 * Removes faults one at a time as long as the seed still fails. Returns the indexes of the faults
 * that can be omitted.
 */
export async function shrinkSeed(options: SeedOptions, planLength: number): Promise<ReadonlySet<number>> {
  const without = new Set<number>();
  for (let i = 0; i < planLength; i++) {
    without.add(i);
    const stillFails = await runSeed({ ...options, without }).then(
      () => false,
      () => true,
    );
    if (!stillFails) without.delete(i);
  }
  return without;
}
