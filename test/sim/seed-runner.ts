/** Runs the seeds of a search in this process, and divides their CPU time among the targets. */
import type * as Sim from '@quorate/sim';
import { cpuSeconds } from '../support/cpu-time.ts';
import { tuneSimulatorHeap } from '../support/simulator/simulator-heap.ts';
import { CpuShares, parseTarget, type Target } from './cpu-shares.ts';

/** The built simulator, or a bundle of it. */
export type SimModule = typeof Sim;

export class SeedRunner {
  readonly targets: readonly Target[];
  readonly shares: CpuShares;
  readonly #sim: SimModule;
  readonly #forced: Omit<Sim.SeedOptions, 'seed'>;
  #cluster: Sim.SimCluster | undefined;

  /** The `workload` and `kind` of `forced` restrict the targets. */
  constructor(sim: SimModule, first: number, forced: Omit<Sim.SeedOptions, 'seed'>) {
    this.#sim = sim;
    this.#forced = forced;
    this.targets = sim.workloadTypes
      .filter(({ name }) => name === (forced.workload ?? name))
      .flatMap(({ name }) =>
        sim.kindsFor(name).flatMap((kind): Target[] => (kind === (forced.kind ?? kind) ? [`${name}/${kind}`] : [])),
      );
    this.shares = new CpuShares(this.targets, first);
    tuneSimulatorHeap();
    // An unhandled rejection would crash a real member, so it fails the seed.
    process.on('unhandledRejection', (error) => {
      if (!(error instanceof sim.SimulatedCrash)) this.#cluster?.scheduler.fail(error);
    });
  }

  optionsOf(seed: number, target: Target | undefined): Sim.SeedOptions {
    const onCluster = (cluster: Sim.SimCluster): void => {
      this.#cluster = cluster;
    };
    return { ...this.#forced, ...(target && parseTarget(target)), seed, onCluster };
  }

  /** Without a target, the seed draws whatever is not forced. */
  async run(seed: number, target: Target | undefined): Promise<Sim.SeedReport | Sim.SeedFailure> {
    const startSeconds = cpuSeconds();
    try {
      return await this.#sim.runSeed(this.optionsOf(seed, target));
    } catch (error) {
      if (error instanceof this.#sim.SeedFailure) return error;
      throw error;
    } finally {
      if (target !== undefined) this.shares.charge(target, cpuSeconds() - startSeconds);
    }
  }
}
