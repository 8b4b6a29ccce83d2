/**
 * Runs one seed through all phases: faults, a healthy quorum amid lasting faults, full recovery and
 * final checks. Everything derives from the seed.
 */
import { setMaxListeners } from 'node:events';
import type { Random } from '@quorate/base';
import { services } from '@quorate/proto';
import { connectionFaults } from '../apps/connection-faults.ts';
import { RaftMonitor } from '../cluster/raft-monitor.ts';
import { chance, pick } from '../cluster/random.ts';
import { assertNoViolations, SimCluster } from '../cluster/sim-cluster.ts';
import type { SometimesOutcome } from '../cluster/sometimes.ts';
import { StateMonitor } from '../cluster/state-monitor.ts';
import { faultTypes } from '../faults/fault-types.ts';
import { HealthyQuorum } from '../faults/healthy-quorum.ts';
import { FaultInjector } from '../faults/injector.ts';
import { shrink } from '../faults/shrink.ts';
import type { Workload } from '../workloads/workload.ts';
import { RecoveryDrills } from './recovery-drills.ts';
import { drawSettings, type ForcedSettings, type SeedSettings } from './settings.ts';
import { withLimits } from './small-limits.ts';

export interface SeedOptions extends ForcedSettings {
  readonly seed: number;
  /** The main workload, to which the seed adds others. Default: a random one. */
  readonly workload?: string | undefined;
  /** The workloads, modules with small limits and fault numbers to keep, as shrinking found them. Default: all. */
  readonly only?: readonly string[] | undefined;
  /** Receives the cluster before it starts. */
  readonly onCluster?: ((cluster: SimCluster) => void) | undefined;
}

export interface SeedReport {
  /** Counts of faults, operations and notable events, by name. */
  readonly tallies: ReadonlyMap<string, number>;
  /** Number of injected faults by type. */
  readonly faults: ReadonlyMap<string, number>;
  /** Number of times each crash point was reached. */
  readonly hits: ReadonlyMap<string, number>;
  readonly sometimes: readonly SometimesOutcome[];
  /** Trace digest, identical for all runs of a seed. */
  readonly digest: string;
}

/** A seed found a violation. The message has the timeline and the command that replays it. */
export class SeedFailure extends Error {
  readonly options: SeedOptions;
  /** The violation alone. */
  readonly violation: string;

  constructor(options: SeedOptions, settings: SeedSettings, cluster: SimCluster, cause: unknown) {
    const violation = cause instanceof Error ? cause.message : String(cause);
    const lines = [
      `seed ${options.seed} failed: ${violation}`,
      `members: ${settings.size}; workloads: ${settings.workloads.map(({ name }) => name).join(', ') || 'none'}`,
      ...(settings.tinyBudget === undefined ? [] : [`budget: ${JSON.stringify(settings.tinyBudget)}`]),
      ...(settings.kind === 'remote' ? [`load: ${JSON.stringify(settings.load)}`] : []),
      ...settings.limits.map(({ module, values }) => `limits of ${module.id}: ${JSON.stringify(values)}`),
      cluster.trace.timeline(),
      `at ${(cluster.scheduler.nowMs / 1_000).toFixed(3)} s: ${cluster.describe()}`,
      `replay: ${replayCommand(options)}`,
    ];
    super(lines.join('\n'), { cause });
    this.name = 'SeedFailure';
    this.options = options;
    this.violation = violation;
  }
}

export function replayCommand(options: SeedOptions): string {
  const { seed, kind, workload, localReads, tinyBudget, smallLimits, only } = options;
  const flags = [`--seed ${seed}`];
  if (kind !== undefined) flags.push(`--kind ${kind}`);
  if (workload !== undefined) flags.push(`--workload ${workload}`);
  if (localReads === true) flags.push('--local-reads');
  if (tinyBudget === true) flags.push('--tiny-budget');
  if (smallLimits === true) flags.push('--small-limits');
  if (only !== undefined) flags.push(`--only ${only.join() || 'none'}`);
  return `npm run sim -- ${flags.join(' ')}`;
}

/** Runs a seed. Rejects with SeedFailure if it finds a violation. */
export async function runSeed(options: SeedOptions): Promise<SeedReport> {
  const { seed, workload, only } = options;
  const all = drawSettings(seed, workload, options);
  const workloads = all.workloads.filter(({ name }) => only?.includes(name) ?? true);
  // A workload's own faults cannot run without it.
  const known = [faultTypes, connectionFaults, ...workloads.map(({ faults = [] }) => faults)].flat();
  const plan = all.plan.filter(
    ({ id, type }) => (only?.includes(String(id)) ?? true) && known.some(({ name }) => name === type.name),
  );
  const limits = all.limits.filter(({ module }) => only?.includes(module.id) ?? true);
  const settings = { ...all, workloads, plan, limits };
  const run = new SeedRun(seed, settings);
  options.onCluster?.(run.cluster);
  try {
    await withLimits(limits, () => run.cluster.simulate(() => run.runPhases()));
  } catch (error) {
    throw new SeedFailure(options, settings, run.cluster, error);
  }
  return run.report();
}

/** Returns the names by which `only` selects the workloads, small limits and faults of a seed. */
export function partsOf(options: SeedOptions): string[] {
  const { workloads, limits, plan } = drawSettings(options.seed, options.workload, options);
  return [
    ...workloads.map(({ name }) => name),
    ...limits.map(({ module }) => module.id),
    ...plan.map(({ id }) => String(id)),
  ];
}

/** Removes as many faults, small limits and workloads as possible from a failing seed. */
export async function shrinkSeed(failure: SeedFailure): Promise<SeedFailure> {
  const { options } = failure;
  let smallest = failure;
  await shrink(options.only ?? partsOf(options), (only) =>
    runSeed({ ...options, only }).then(
      () => false,
      (error: unknown) => {
        if (!(error instanceof SeedFailure)) throw error;
        smallest = error;
        return true;
      },
    ),
  );
  return smallest;
}

class SeedRun {
  readonly cluster: SimCluster;
  readonly #settings: SeedSettings;
  readonly #injector: FaultInjector;
  readonly #monitor: RaftMonitor;
  readonly #states: StateMonitor;
  readonly #tallies = new Map<string, number>();
  #workloads: readonly Workload[] = [];

  constructor(seed: number, settings: SeedSettings) {
    this.#settings = settings;
    this.cluster = new SimCluster({ ...settings, seed });
    this.cluster.output.isEnabled = true;
    this.cluster.scheduler.whileRunning(replaceSignalAny);
    this.#injector = new FaultInjector(this.cluster);
    this.#monitor = new RaftMonitor(this.cluster);
    this.#states = new StateMonitor(this.cluster);
  }

  async runPhases(): Promise<void> {
    const { cluster } = this;
    const { scheduler, trace } = cluster;
    const { kind, workloads, load, faultsMs, plan } = this.#settings;
    const random = cluster.fork('phases');
    const context = { cluster, scheduler, trace, injector: this.#injector, load, faultsMs, tally: this.#tally };
    this.#workloads = workloads.map((one) => one.start({ ...context, random: cluster.fork(`workload ${one.name}`) }));
    cluster.start();
    this.#injector.schedule(plan);
    await scheduler.sleep(faultsMs);
    for (const workload of this.#workloads) await workload.finished;

    const changesMembers = workloads.some((type) => type.changesMembers === true);
    const quorum = new HealthyQuorum(cluster, this.#injector, random, changesMembers);
    await quorum.elect();
    await quorum.serve();
    for (const workload of this.#workloads) workload.healed?.(quorum.members);
    await this.#waitForWorkloads();

    quorum.healAll();
    for (const workload of this.#workloads) workload.stop?.();
    await this.#waitForWorkloads();
    await cluster.waitFor(() => cluster.requests.missingResponse ?? this.#monitor.missingResponse);
    await cluster.converge();
    if (chance(random, 35) && kind !== 'remote') await quorum.disturbMinority(random);
    quorum.release();
    await this.#checkMembers();

    for (const workload of this.#workloads) await workload.probe?.();
    if (chance(random, 30) && kind !== 'remote') await this.#maintain(random);
    const drills = new RecoveryDrills(cluster, cluster.fork('drills'));
    await (kind === 'core' ? drills.changeAndRestart() : drills.restart());
    for (const workload of this.#workloads) assertNoViolations((await workload.check?.()) ?? []);
    for (const workload of this.#workloads) await workload.drill?.();
    await this.#checkMembers();
    assertNoViolations(cluster.checkAll());
    if (kind === 'core') await drills.corruptLog();
  }

  report(): SeedReport {
    const { cluster } = this;
    const faults = this.#injector.counts;
    for (const count of faults.values()) this.#tally('faults', count);
    this.#tally('snapshots installed', cluster.hits.get('snapshotAfterSwap') ?? 0);
    this.#tally('revisions', cluster.truth.lastRevision);
    this.#tally('virtual seconds', Math.round(cluster.scheduler.nowMs / 1_000));
    const { hits, sometimes, trace } = cluster;
    return { tallies: this.#tallies, faults, hits, sometimes: sometimes.outcomes, digest: trace.digest };
  }

  async #waitForWorkloads(): Promise<void> {
    const { cluster } = this;
    for (const workload of this.#workloads)
      await cluster.waitFor(() => workload.waitingFor?.(), cluster.recoveryLimitMs + (workload.transferMs?.() ?? 0));
  }

  /** Checks the converged members. Alarms that faults caused must be disarmed automatically. */
  async #checkMembers(): Promise<void> {
    const { cluster } = this;
    await cluster.waitForEmptyBudgets();
    await cluster.converge();
    await cluster.waitFor(() => (cluster.converged() ? cluster.checkAlarms()[0]?.concat(' disarmed') : 'convergence'));
    assertNoViolations(await cluster.compareReplicas());
    // The members are identical, so one of them stands for all.
    assertNoViolations(await this.#states.compareWithStore(cluster.members[0]!));
    await cluster.converge();
    assertNoViolations(cluster.checkReplicas());
  }

  /** Requires that no earlier failure blocks a defragmentation or a leadership transfer. */
  async #maintain(random: Random): Promise<void> {
    const { cluster } = this;
    const { defragment } = services.maintenance.methods;
    await Promise.all(
      cluster.members.map((member) =>
        cluster.retry('a defragmentation', () => cluster.requests.send(member, defragment, {})),
      ),
    );
    const voters = cluster.members.filter(({ running }) => running?.isLearner === false);
    const target = pick(random, voters);
    cluster.trace.addFault(`leadership is transferred to ${target.name}`);
    await cluster.retry('a leadership transfer', () =>
      cluster.requests.moveLeader(cluster.leader() ?? target, target.id!),
    );
  }

  readonly #tally = (name: string, count = 1): void => {
    this.#tallies.set(name, (this.#tallies.get(name) ?? 0) + count);
  };
}

/** Node.js retains a combined signal that has a listener, which would keep the clusters of a long search in memory. */
function replaceSignalAny(): () => void {
  const { any } = AbortSignal;
  AbortSignal.any = (signals) => {
    const first = new AbortController();
    for (const signal of signals) {
      setMaxListeners(0, signal);
      if (signal.aborted) first.abort(signal.reason);
      else signal.addEventListener('abort', () => first.abort(signal.reason));
    }
    return first.signal;
  };
  return () => void Object.assign(AbortSignal, { any });
}
