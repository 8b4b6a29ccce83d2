/**
 * "Sometimes" assertions: rare paths that a long run must reach at least once. A check that passes
 * because its path never runs would otherwise go unnoticed.
 */
import { invariant } from '@quorate/base';
import { getOrInsert } from './maps.ts';

export type MarkReached = (condition?: boolean) => void;

/** The outcome of one assertion in one seed. */
export interface SometimesOutcome {
  readonly name: string;
  /** A lower bound on the share of the declaring seeds that reach the path. */
  readonly percentMin: number;
  readonly isReached: boolean;
}

/** Probability that a run fails on a path that is as frequent as declared. */
const falseFailureMax = 1e-6;

/** The assertions of one seed. */
export class SometimesAssertions {
  readonly #outcomes = new Map<string, SometimesOutcome>();

  get outcomes(): SometimesOutcome[] {
    return [...this.#outcomes.values()];
  }

  /**
   * Declares that at least `percentMin` of the seeds that make this call reach the path `name`.
   * Call it during setup and not on the path itself. Repeated declarations share one assertion.
   */
  declare(name: string, percentMin = 2): MarkReached {
    invariant(percentMin > 0 && percentMin < 100, 'percentMin must be between 0 and 100', { name, percentMin });
    if (!this.#outcomes.has(name)) this.#outcomes.set(name, { name, percentMin, isReached: false });
    return (condition = true) => {
      if (condition) this.#outcomes.set(name, { name, percentMin, isReached: true });
    };
  }
}

/** Sums up the outcomes of many seeds. */
export class SometimesTotals {
  readonly #totals = new Map<string, { percentMin: number; declared: number; reached: number }>();

  add(outcomes: readonly SometimesOutcome[]): void {
    for (const { name, percentMin, isReached } of outcomes) {
      const total = getOrInsert(this.#totals, name, () => ({ percentMin, declared: 0, reached: 0 }));
      total.declared++;
      if (isReached) total.reached++;
    }
  }

  /** Lists the paths that were missed by too many seeds for chance to explain it. */
  violations(): string[] {
    return [...this.#totals]
      .filter(([, { percentMin, declared, reached }]) => {
        return reached === 0 && (1 - percentMin / 100) ** declared < falseFailureMax;
      })
      .map(([name, { declared }]) => `never reached in ${declared} seeds: ${name}`);
  }

  /** Formats the measured and the declared frequency of each path, one per line. */
  describe(): string {
    return [...this.#totals]
      .sort(([a], [b]) => a.localeCompare(b))
      .map(([name, { percentMin, declared, reached }]) => {
        const percent = ((100 * reached) / declared).toFixed(0).padStart(3);
        return `${percent}% of ${String(declared).padStart(5)} seeds (at least ${percentMin}%): ${name}`;
      })
      .join('\n');
  }
}
