/** Generates docs/fault-injection.md from the published results. The page shows no figures. */
import type { Verdict } from './results.ts';
import { steps } from './steps.ts';

/** The last published run of a step. */
export interface Row {
  readonly verdict: Verdict;
  /** The counts of the run, and the command that reproduces each failure. */
  readonly result: string;
  /** The step and its size, as on the command line. */
  readonly argument: string;
  /** The commit and the version, the date, the host and the seed. */
  readonly run: string;
}

/** The contents of the results file, by step id. */
export type Rows = Readonly<Record<string, Row>>;

/** Both paths are relative to the repository root. */
export const pagePath = 'docs/fault-injection.md';
export const rowsPath = 'docs/internals/fault-injection-results.json';

const introduction = `# Fault-injection results

quorate's [guarantees](guarantees.md) are tested by crashing members, cutting connections and failing disks at random.
Some tests use real processes and disks. Others use a deterministic simulator, which runs the same code with a simulated
network, disk and clock, and can replay any failure from its seed. Two more put bugs into the source on purpose, to check
that the tests notice. Shorter versions [run on every change](internals/checks.md).

Each verdict names the version and the date of the test's last published run. The
[results file](internals/fault-injection-results.json) has the commit, size and seed of each run, so that you can
[repeat it](internals/testing.md#fault-injection).`;

const caveats = `## What these tests do not show

Randomized tests can find bugs, but cannot prove their absence. They can miss serious bugs,
including store corruption. Long simulator runs [still find new failures](internals/simulator-search.md#running-seeds). The simulator
misses some of the planted bugs that it was tuned on, and [many of those that it was not](internals/simulator-search.md#planted-bugs).
All members run on one host, so the tests do not cover real network hardware.`;

export function pageText(rows: Rows): string {
  const lines = steps.map(({ id, name, injects, checks }) => {
    const row = rows[id];
    return [name, injects, checks, row === undefined ? 'not run' : datedVerdict(row)];
  });
  const head = ['test', 'what is injected', 'what is checked', 'verdict'];
  const table = [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
  return `${introduction}\n\n${table}\n\n${caveats}\n`;
}

function datedVerdict({ verdict, run }: Row): string {
  const [, version, date] = /\(([^)]+)\), ([\d-]+);/.exec(run)!;
  return `${verdict === 'failed' ? '**failed**' : verdict} (${version}, ${date})`;
}
