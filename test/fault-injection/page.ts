/** Generates docs/fault-injection.md from the published results. */
import type { Verdict } from './results.ts';
import { type Step, steps } from './steps.ts';

/** The last published run of a step. */
export interface Row {
  readonly verdict?: Verdict | undefined;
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
network, disk and clock, and can replay any failure from its seed. Shorter versions [run on every change](internals/checks.md).

Each result is from the test's last published run, and applies only to that commit. The
[results file](internals/fault-injection-results.json) has the seed and the host of each run, so that you can
[repeat it](internals/testing.md#fault-injection). For a short check in a checkout, run
[\`npm run test:crash\` or \`npm run sim\`](simulation.md#testing-quorate-itself).`;

const scoresIntroduction = `## How many bugs the tests find

These runs put known bugs into the source on purpose. The scores are lower for bugs that the tests were not written for:
see the [independent bugs](internals/simulator-search.md#planted-bugs) and the [generated mutants](internals/simulator-search.md#generated-mutants).`;

const caveats = `## What these tests do not show

Randomized tests can find bugs, but cannot prove their absence. They can miss serious bugs,
including store corruption. Long simulator runs [still find new failures](internals/simulator-search.md#running-seeds).
All members run on one host, so the tests do not cover real network hardware.`;

export function pageText(rows: Rows): string {
  const tests = steps.filter(({ isScore }) => !isScore);
  const scores = steps.filter(({ isScore }) => isScore);
  const sections = [
    introduction,
    table(['what is checked', 'result'], tests, rows),
    scoresIntroduction,
    table(['what is measured', 'score'], scores, rows),
    caveats,
  ];
  return `${sections.join('\n\n')}\n`;
}

function table(titles: readonly string[], listed: readonly Step[], rows: Rows): string {
  const head = ['test', 'what is injected', ...titles, 'commit'];
  const lines = listed.map((step) => [step.name, step.injects, step.checks, ...resultCells(step, rows[step.id])]);
  return [head, head.map(() => '---'), ...lines].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function resultCells({ unit, isScore, tallies }: Step, row: Row | undefined): string[] {
  if (row === undefined) return ['not run', ''];
  // Scores and tallies already state their sample size.
  const needsSize = unit !== undefined && !isScore && tallies === undefined;
  const size = needsSize ? `; ${unit}: ${Number(row.argument.split('=')[1]).toLocaleString('en-US')}` : '';
  return [row.result.replace(/^failed/, '**failed**') + size, /^commit ([^;]+)/.exec(row.run)![1]!];
}
