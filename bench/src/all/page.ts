/**
 * Generates the result tables of the documentation. A page marks the position of a table with
 * `<!-- NAME -->` and `<!-- /NAME -->`.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { formatBusy, formatBusyHeadline } from '../busy/report.ts';
import { formatCallers, formatHeadline } from '../callers/report.ts';
import { markdownTable } from '../common/report.ts';
import { formatGoClient } from '../go-client/report.ts';
import { formatLoadSummary } from '../load/report.ts';
import { formatMemory } from '../memory/report.ts';
import { formatOneMember } from '../one-member/report.ts';
import { formatOperationGrowth } from '../operation-growth/report.ts';
import { formatPausesSummary } from '../pauses/report.ts';
import { formatReads } from '../reads/report.ts';
import { formatRestarts } from '../restarts/report.ts';
import { root } from '../servers/servers.ts';
import { formatSteadyMemory } from '../steady-memory/report.ts';
import { baselineOf, hasDrifted } from './drift.ts';
import { checkOneOrigin, type Figures, type Measurement, type StepName, type StepRows } from './figures.ts';
import type { Probe } from './probe.ts';

/** The results file and the pages that contain tables, relative to the repository root. */
export const figuresPath = 'docs/internals/figures/figures.json';
export const pagePaths: readonly string[] = ['README.md', 'docs/performance.md', 'docs/internals/benchmarks.md'];

type Generator = (figures: Figures) => string;

const notMeasured = 'Not measured yet: run `npm run bench -- all`.';
const driftNote = "The host's speed drifted during this measurement, so do not compare it with other tables.";

const generators: Readonly<Record<string, Generator>> = {
  headline: tableOf('callers', formatHeadline),
  'headline-one-member': tableOf('one-member', (rows) => formatOneMember(rows, ['quorate', 'thread', 'sqlite'])),
  'headline-busy': tableOf('busy', ([row]) => formatBusyHeadline(row!)),
  'one-member': tableOf('one-member', formatOneMember),
  callers: tableOf('callers', formatCallers),
  busy: tableOf('busy', ([row]) => formatBusy(row!)),
  memory: tableOf('memory', formatMemory),
  'steady-memory': tableOf('steady-memory', formatSteadyMemory),
  restarts: tableOf('restarts', formatRestarts),
  'go-client': tableOf('go-client', formatGoClient),
  reads: tableOf('reads', formatReads),
  'operation-growth': tableOf('operation-growth', formatOperationGrowth),
  load: tableOf('load', formatLoadSummary),
  pauses: tableOf('pauses', formatPausesSummary),
  conditions,
  commands: commandsTable,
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

/** Formats the CPU times and the sync times of a step's probes, in milliseconds. */
export function formatProbes(probes: readonly Probe[]): [cpu: string, sync: string] {
  return [
    probes.map(({ cpuMs }) => cpuMs.toFixed(0)).join(' → '),
    probes.map(({ syncMs }) => syncMs.toFixed(2)).join(' → '),
  ];
}

function tableOf<Name extends StepName>(step: Name, format: (rows: readonly StepRows[Name][]) => string): Generator {
  return (figures) => {
    const measurement: Measurement<StepRows[Name]> | undefined = figures[step];
    if (measurement === undefined) return notMeasured;
    const table = format(measurement.rows);
    return hasDrifted(measurement, baselineOf(figures)) ? `${table}\n\n${driftNote}` : table;
  };
}

function conditions(figures: Figures): string {
  const [first] = Object.values<Measurement>(figures);
  if (first === undefined) return notMeasured;
  const { commit, versions, hardware } = first.origin;
  return (
    `Measured with \`npm run bench -- all\` on ${first.takenAt.slice(0, 10)}, at commit ${commit}, on ${hardware},\n` +
    `with Node.js ${versions.node}, etcd ${versions.etcd} and Redis ${versions.redis}.`
  );
}

function commandsTable(figures: Figures): string {
  const baseline = baselineOf(figures);
  const lines = Object.values<Measurement>(figures).map((step) => [
    step.commands.map((command) => `\`${command}\``).join(' and '),
    (step.durationSeconds / 60).toFixed(1),
    ...formatProbes(step.probes),
    `${1 + step.discarded.length}${hasDrifted(step, baseline) ? ', drifted' : ''}`,
  ]);
  const head = ['arguments of `npm run bench`', 'minutes', 'CPU probe (ms)', 'sync probe (ms)', 'attempts'];
  return lines.length === 0 ? notMeasured : markdownTable(head, lines);
}
