/** Runs workloads against a deliberately broken product, to show that their checks can fail. */
import { SimulatedCrash } from '@quorate/base';
import { services, type WatchResponse } from '@quorate/proto';
import { vi } from 'vitest';
import { SimCluster, type SimClusterOptions } from '../../cluster/sim-cluster.ts';
import { FaultInjector } from '../../faults/injector.ts';
import { steadyLoad } from '../client/load-shape.ts';
import type { WorkloadContext } from '../workload.ts';
import { workloadTypes } from '../workload-types.ts';

/** Breaks the product with mocks, which are restored after each seed. */
export type Saboteur = (cluster: SimCluster) => void;

export interface SabotageOptions {
  /** Number of members. */
  readonly size?: number;
  /** Virtual time at which the workloads start to require progress. Default: never. */
  readonly healedMs?: number;
  /** Virtual time until the workloads stop. */
  readonly runMs?: number;
  /** Virtual time after which the next seed is tried. */
  readonly endMs?: number;
}

const seedsMax = 30;

/** Returns those of the `expected` texts that no violation of the workloads `names` contains. */
export async function unreported(
  names: string,
  saboteur: Saboteur,
  expected: readonly string[],
  options: SabotageOptions = {},
): Promise<readonly string[]> {
  let missing = expected;
  const stillMissing = (violations: readonly string[]): string[] =>
    missing.filter((text) => !violations.some((violation) => violation.includes(text)));
  for (let seed = 1; seed <= seedsMax && missing.length > 0; seed++) {
    const isDone = (violations: readonly string[]): boolean => stillMissing(violations).length === 0;
    missing = stillMissing(await violationsOf(seed, names.split(' '), saboteur, isDone, options));
  }
  return missing;
}

/** Passes the responses of watch streams through `edit`, which may drop them. */
export function breakWatches(edit: (response: WatchResponse, cluster: SimCluster) => WatchResponse): Saboteur {
  return (cluster) => {
    const codec = services.watch.methods.watch.response;
    const decode = codec.decode.bind(codec);
    vi.spyOn(codec, 'decode').mockImplementation((...args) => edit(decode(...args), cluster));
  };
}

/** Runs `act` several times per second. */
export function often(act: (cluster: SimCluster) => unknown): Saboteur {
  return (cluster) => {
    const next = (): void => {
      act(cluster);
      cluster.scheduler.after(400, next);
    };
    cluster.scheduler.after(400, next);
  };
}

/** Returns the context of a workload in a new cluster, without planned faults. */
export function contextOf(options: SimClusterOptions, faultsMs: number): WorkloadContext {
  const cluster = new SimCluster(options);
  const { scheduler, trace, random } = cluster;
  const injector = new FaultInjector(cluster);
  return { cluster, scheduler, trace, random, injector, load: steadyLoad, faultsMs, tally() {} };
}

/** Runs workloads without faults, and collects violations until `isDone`. */
async function violationsOf(
  seed: number,
  names: readonly string[],
  saboteur: Saboteur,
  isDone: (violations: readonly string[]) => boolean,
  { size = 1, healedMs, runMs = 6_000, endMs = 90_000 }: SabotageOptions,
): Promise<string[]> {
  const context = contextOf({ seed, size, config: { exactlyOnce: 'on' } }, runMs);
  const { cluster, scheduler } = context;
  const violations: string[] = [];
  const report = (error: unknown): void => void violations.push(error instanceof Error ? error.message : String(error));
  scheduler.fail = (error) => error instanceof SimulatedCrash || report(error);
  saboteur(cluster);
  const workloads = workloadTypes
    .filter(({ name }) => name === 'client-calm' || names.includes(name))
    .map((type) => type.start({ ...context, random: cluster.fork(type.name) }));
  let isOver = false;
  const finish = async (): Promise<void> => {
    if (healedMs !== undefined) {
      await scheduler.sleep(healedMs);
      for (const workload of workloads) workload.healed?.(cluster.members);
    }
    await scheduler.sleep(runMs - (healedMs ?? 0));
    if (healedMs !== undefined) violations.push(...workloads.map((workload) => workload.waitingFor?.() ?? ''));
    for (const workload of workloads) workload.stop?.();
    await scheduler.sleep(4_000);
    for (const workload of workloads) violations.push(workload.waitingFor?.() ?? '');
    for (const workload of workloads) violations.push(...((await workload.check?.()) ?? []));
    for (const workload of workloads) await workload.probe?.();
    for (const workload of workloads) await workload.drill?.();
  };
  cluster.start();
  void finish()
    .catch(report)
    .finally(() => (isOver = true));
  await scheduler.run(endMs, () => isOver || isDone(violations));
  vi.restoreAllMocks();
  // The recorded calls and the implementations would keep the cluster in memory.
  vi.resetAllMocks();
  return violations;
}
