/** Learns from coverage which targets execute which code, and derives their shares of a search. */
import { parseTarget, type Target, type Weights } from './cpu-shares.ts';
import type { CodePoint, Hits } from './hits.ts';

type SeedCounts = Map<Target, number>;

export class Reach {
  readonly #seeds: SeedCounts = new Map();
  /** The seeds that executed each unit of a file. The unit `undefined` counts those that executed any. */
  readonly #files = new Map<string, Map<number | undefined, SeedCounts>>();

  /** Records one seed. */
  add(target: Target, hits: Hits): void {
    const count = (counts: SeedCounts): SeedCounts => counts.set(target, (counts.get(target) ?? 0) + 1);
    count(this.#seeds);
    for (const [file, units] of Object.entries(hits)) {
      if (units.length === 0) continue;
      const byUnit = this.#files.get(file) ?? new Map<number | undefined, SeedCounts>();
      this.#files.set(file, byUnit);
      for (const unit of [undefined, ...units]) byUnit.set(unit, count(byUnit.get(unit) ?? new Map()));
    }
  }

  has({ file, unit }: CodePoint): boolean {
    return this.#files.get(file)?.has(unit) === true;
  }

  /**
   * Gives each point an equal share, and divides it among the targets by how often their seeds
   * execute it. A point that no seed has executed goes to those that execute its file.
   */
  weightsFor(points: readonly CodePoint[]): Weights {
    const weights: Partial<Record<Target, number>> = {};
    for (const { file, unit } of points) {
      const byUnit = this.#files.get(file);
      const counts = byUnit?.get(unit) ?? byUnit?.get(undefined) ?? [];
      const rates = [...counts].map(([target, count]) => [target, count / this.#seeds.get(target)!] as const);
      const total = rates.reduce((sum, [, rate]) => sum + rate, 0);
      for (const [target, rate] of rates) weights[target] = (weights[target] ?? 0) + rate / total;
    }
    return weights;
  }

  /**
   * Like {@link weightsFor}, but also gives a turn to every workload that has not run yet, and to the
   * untried kinds of those that have a weight.
   */
  exploringWeightsFor(points: readonly CodePoint[], targets: readonly Target[]): Weights {
    const measured = this.weightsFor(points);
    const weights = { ...measured };
    for (const target of targets.filter((one) => !this.#seeds.has(one))) {
      const { workload } = parseTarget(target);
      const tried = [...this.#seeds.keys()].filter((other) => parseTarget(other).workload === workload);
      // No measured weight exceeds the number of points.
      weights[target] = tried.length === 0 ? points.length : Math.max(...tried.map((other) => measured[other] ?? 0));
    }
    return weights;
  }
}
