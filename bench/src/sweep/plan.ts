/** Selects the rows and the setups of a sweep. */
import type { Setup, Suite } from './suite.ts';

/** The rows that run on one set of stores. */
export interface Job {
  readonly suite: Suite;
  readonly keyCount: number;
  readonly rowNames: readonly string[];
  /** The setups besides the suite's peer. */
  readonly setups: readonly Setup[];
}

export interface Selection {
  readonly keyCount: number;
  /** Default: each suite's own. */
  readonly setups?: readonly Setup[] | undefined;
  /** Receives "SUITE: ROW". */
  includes(title: string): boolean;
}

/** Returns a job for each suite that has a selected row and a selected setup. */
export function plan(suites: readonly Suite[], { keyCount, setups, includes }: Selection): Job[] {
  const jobs = suites.map((suite) => ({
    suite,
    keyCount,
    rowNames: suite.rows.map(({ name }) => name).filter((name) => includes(`${suite.name}: ${name}`)),
    setups: setups
      ? [...suite.defaultSetups, ...suite.optionalSetups].filter((setup) => setups.includes(setup))
      : suite.defaultSetups,
  }));
  return jobs.filter((job) => job.rowNames.length > 0 && job.setups.length > 0);
}
