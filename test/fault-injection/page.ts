/** Generates the tables in docs/internals/checks.md from the published results. */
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
export const pagePath = 'docs/internals/checks.md';
export const rowsPath = 'docs/internals/fault-injection-results.json';

/** Returns `page` with the text between its `results` markers regenerated. */
export function withResults(page: string, rows: Rows): string {
  const tests = steps.filter(({ isScore }) => !isScore);
  const scores = steps.filter(({ isScore }) => isScore);
  const tables = [
    table(['what is checked', 'result'], tests, rows),
    table(['what is measured', 'score'], scores, rows),
  ];
  const [before, after] = page.split(/(?<=<!-- results -->)[\s\S]*(?=<!-- \/results -->)/);
  if (after === undefined) throw new Error(`${pagePath} has no results markers`);
  return [before, ...tables, after].join('\n\n');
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
