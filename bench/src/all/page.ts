/**
 * Generates the result tables of the documentation. A page marks the position of a table with
 * `<!-- NAME -->` and `<!-- /NAME -->`.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { formatBusy } from '../busy/report.ts';
import { formatCallers } from '../callers/report.ts';
import { root } from '../common/results.ts';
import { formatGoClient } from '../go-client/report.ts';
import { formatLoadSummary } from '../load/report.ts';
import { formatMemory } from '../memory/report.ts';
import { formatOperationGrowth } from '../operation-growth/report.ts';
import { formatPauseRatios, formatPausesSummary } from '../pauses/report.ts';
import { formatQueueWorkers } from '../queue-workers/report.ts';
import { formatReads } from '../reads/report.ts';
import { formatRestarts } from '../restarts/report.ts';
import { formatSteadyMemory } from '../steady-memory/report.ts';
import { formatCollectionCalls, formatJsonCalls, formatTextCalls } from '../sweep/published.ts';
import { baselineOf, hasDrifted } from './drift.ts';
import {
  checkOneOrigin,
  difference,
  type Figures,
  fullRunSteps,
  type Measurement,
  type StepName,
  type StepRows,
} from './figures.ts';
import { formatHeadline } from './headline.ts';

/** The results file and the pages that contain tables, relative to the repository root. */
export const figuresPath = 'docs/internals/figures/figures.json';
export const pagePaths: readonly string[] = ['README.md', 'docs/performance.md', 'docs/internals/benchmarks.md'];

type Generator = (figures: Figures) => string;

const notMeasured = 'Not measured yet: run `npm run bench -- all`.';
const driftNote = "The host's speed drifted during this measurement, so do not compare it with other tables.";

const generators: Readonly<Record<string, Generator>> = {
  headline,
  'text-calls': tableOf('sweep', formatTextCalls),
  'json-calls': tableOf('sweep', formatJsonCalls),
  'collection-calls': tableOf('sweep', formatCollectionCalls),
  callers: tableOf('callers', formatCallers),
  'queue-workers': tableOf('queue-workers', formatQueueWorkers),
  busy: tableOf('busy', ([row]) => formatBusy(row!)),
  memory: tableOf('memory', formatMemory),
  'steady-memory': tableOf('steady-memory', formatSteadyMemory),
  restarts: tableOf('restarts', formatRestarts),
  'go-client': tableOf('go-client', formatGoClient),
  reads: tableOf('reads', formatReads),
  'operation-growth': tableOf('operation-growth', formatOperationGrowth),
  load: tableOf('load', formatLoadSummary),
  pauses: tableOf('pauses', formatPausesSummary),
  'catch-up': tableOf('catch-up', formatPauseRatios),
  'page-growth': tableOf('page-growth', formatOperationGrowth),
  mtls: tableOf('mtls', formatGoClient),
  conditions,
  commands,
};

export const markerNames: readonly string[] = Object.keys(generators);

/** Returns `page` with all of its tables regenerated. Throws if the steps differ in their origin. */
export function withTables(page: string, figures: Figures): string {
  checkOneOrigin(figures);
  return page.replaceAll(
    /<!-- ([a-z-]+) -->\n[\s\S]*?<!-- \/\1 -->/g,
    (_, name: string) => `<!-- ${name} -->\n\n${generators[name]!(figures)}\n\n<!-- /${name} -->`,
  );
}

/** Writes the results file and the regenerated pages below `directory`, and prints their paths. */
export function writePages(figures: Figures, directory: string): void {
  const files = new Map([
    [figuresPath, `${JSON.stringify(figures, undefined, 1)}\n`],
    ...pagePaths.map((path) => [path, withTables(readFileSync(join(root, path), 'utf8'), figures)] as const),
  ]);
  for (const [path, content] of files) {
    const file = join(directory, path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, content);
    process.stdout.write(`wrote ${file}\n`);
  }
}

function headline(figures: Figures): string {
  const { sweep } = figures;
  const isApart = sweep !== undefined && isSeparate(figures, sweep);
  const note = isApart ? `\n\nThe ratios to SQLite were measured separately ${describeRun(sweep)}.` : '';
  return formatHeadline(figures) + note;
}

function tableOf<Name extends StepName>(step: Name, format: (rows: readonly StepRows[Name][]) => string): Generator {
  return (figures) => {
    const measurement: Measurement<StepRows[Name]> | undefined = figures[step];
    if (measurement === undefined) return notMeasured;
    const table = withDriftNote(format(measurement.rows), figures, measurement);
    return isSeparate(figures, measurement) ? `${table}\n\nMeasured separately ${describeRun(measurement)}.` : table;
  };
}

function isSeparate(figures: Figures, { origin }: Measurement): boolean {
  return fullRunSteps(figures).some(([, step]) => difference(step.origin, origin) !== undefined);
}

function withDriftNote(table: string, figures: Figures, step: Measurement): string {
  const run = Object.entries<Measurement>(figures).filter(([, { origin }]) => !difference(origin, step.origin));
  return hasDrifted(step, baselineOf(Object.fromEntries(run))) ? `${table}\n\n${driftNote}` : table;
}

function conditions(figures: Figures): string {
  const first = fullRunSteps(figures)[0]?.[1];
  if (first === undefined) return notMeasured;
  const { etcd, redis } = first.origin.versions;
  return `Measured with \`npm run bench -- all\` ${describeRun(first)}, etcd ${etcd} and Redis ${redis}.`;
}

function describeRun({ takenAt, origin: { commit, versions, hardware } }: Measurement): string {
  return `on ${takenAt.slice(0, 10)}, at commit ${commit}, on ${hardware},\nwith Node.js ${versions.node}`;
}

function commands(figures: Figures): string {
  const lines = Object.values<Measurement>(figures).flatMap((step) => step.commands);
  return lines.length === 0
    ? notMeasured
    : ['```sh', ...lines.map((line) => `npm run bench -- ${line}`), '```'].join('\n');
}
