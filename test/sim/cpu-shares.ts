/** Divides the CPU time of a search among the workloads, by measuring what their seeds cost. */
import type { SeedKind } from '@quorate/sim';

/** The main workload of a seed, and the kind of seed in which it runs. */
export type Target = `${string}/${SeedKind}`;

/** Relative shares of CPU time. A target that is missing gets none. */
export type Weights = Readonly<Partial<Record<Target, number>>>;

export function parseTarget(target: Target): { readonly workload: string; readonly kind: SeedKind } {
  const [workload, kind] = target.split('/') as [string, SeedKind];
  return { workload, kind };
}

export class CpuShares {
  /** The targets of each workload. */
  readonly #workloads = new Map<string, Target[]>();
  readonly #spentSeconds = new Map<Target, number>();

  /** `rotation` selects the target that runs first, so that short searches differ. */
  constructor(targets: readonly Target[], rotation: number) {
    for (const i of targets.keys()) {
      const { workload } = parseTarget(targets[(rotation + i) % targets.length]!);
      const siblings = targets.filter((target) => parseTarget(target).workload === workload);
      this.#workloads.set(workload, siblings);
    }
  }

  /**
   * Selects the workload that is furthest behind its share, and then likewise one of its kinds. A
   * workload has the weight of its heaviest kind. Without any weight, all shares are equal.
   */
  next(weights: Weights = {}): Target {
    const isWeighted = Object.values(weights).some((weight) => weight! > 0);
    const weightOf = (target: Target): number => (isWeighted ? (weights[target] ?? 0) : 1);
    const usageOf = (targets: readonly Target[]): number => {
      // Starting above zero makes the heaviest of the targets that have not run yet go first.
      const seconds = targets.reduce((sum, target) => sum + (this.#spentSeconds.get(target) ?? 0), 0.001);
      return seconds / Math.max(...targets.map(weightOf));
    };
    return minBy(minBy([...this.#workloads.values()], usageOf), (target) => usageOf([target]));
  }

  charge(target: Target, seconds: number): void {
    this.#spentSeconds.set(target, (this.#spentSeconds.get(target) ?? 0) + seconds);
  }

  /** Lists the workloads that have run, with their CPU time, the busiest first. */
  describe(): string {
    return [...this.#workloads]
      .map(([name, targets]) => ({
        name,
        seconds: targets.reduce((sum, target) => sum + (this.#spentSeconds.get(target) ?? 0), 0),
      }))
      .filter(({ seconds }) => seconds > 0)
      .sort((a, b) => b.seconds - a.seconds)
      .map(({ name, seconds }) => `${name} ${seconds.toFixed(1)}`)
      .join(', ');
  }
}

function minBy<Item>(items: readonly Item[], valueFor: (item: Item) => number): Item {
  return items.reduce((best, item) => (valueFor(item) < valueFor(best) ? item : best));
}
