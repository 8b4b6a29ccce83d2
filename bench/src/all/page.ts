/**
 * Generates the result tables of the documentation. A page marks the position of a table with
 * `<!-- NAME -->` and `<!-- /NAME -->`.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { formatCallers, formatHeadline } from '../callers/report.ts';
import { count, megabytes, millis, pair, times } from '../common/format.ts';
import { markdownTable, type Row } from '../common/report.ts';
import { formatGoClient } from '../go-client/report.ts';
import { formatMemory } from '../memory/report.ts';
import { formatOperationGrowth } from '../operation-growth/report.ts';
import type { PauseRow } from '../pauses/report.ts';
import { formatReads } from '../reads/report.ts';
import { formatRestarts } from '../restarts/report.ts';
import { root } from '../servers/servers.ts';
import { checkOneOrigin, type Figures, type Measurement, type StepName, type StepRows } from './figures.ts';

/** The results file and the pages that contain tables, relative to the repository root. */
export const figuresPath = 'docs/internals/figures/figures.json';
export const pagePaths: readonly string[] = ['README.md', 'docs/performance.md', 'docs/internals/benchmarks.md'];

type Generator = (figures: Figures) => string;

const notMeasured = 'Not measured yet: run `npm run bench -- all`.';

const generators: Readonly<Record<string, Generator>> = {
  headline: tableOf('callers', formatHeadline),
  callers: tableOf('callers', formatCallers),
  memory: tableOf('memory', formatMemory),
  restarts: tableOf('restarts', formatRestarts),
  'go-client': tableOf('go-client', formatGoClient),
  reads: tableOf('reads', formatReads),
  'operation-growth': tableOf('operation-growth', formatOperationGrowth),
  load: tableOf('load', loadTable),
  pauses: tableOf('pauses', pausesTable),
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

function tableOf<Name extends StepName>(step: Name, format: (rows: readonly StepRows[Name][]) => string): Generator {
  return (figures) => {
    const measurement: Measurement<StepRows[Name]> | undefined = figures[step];
    return measurement === undefined ? notMeasured : format(measurement.rows);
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
  const lines = Object.entries<Measurement>(figures).map(([name, { commands, durationSeconds }]) => [
    `\`${name}\``,
    commands.map((command) => `\`${command}\``).join(' and '),
    (durationSeconds / 60).toFixed(1),
  ]);
  return lines.length === 0 ? notMeasured : markdownTable(['step', 'arguments of `npm run bench`', 'minutes'], lines);
}

function loadTable(rows: readonly Row[]): string {
  const lines = rows.map(({ members, operation, callers, valueBytes, figures, throughputRatio }) => [
    String(members),
    valueBytes < 1_024 ? operation : `${operation}, ${valueBytes / 1_024} KiB`,
    count(callers),
    pair(figures, ({ perSecond }) => count(perSecond)),
    throughputRatio === undefined ? '–' : times(throughputRatio),
    pair(figures, ({ p99Ms }) => millis(p99Ms)),
    pair(figures, ({ residentBytes }) => megabytes(residentBytes / members)),
  ]);
  const head = ['members', 'operation', 'callers', 'requests/s', 'ratio', 'p99 (ms)', 'RSS per member (MB)'];
  return markdownTable(head, lines);
}

function pausesTable(rows: readonly PauseRow[]): string {
  const lines = rows.map(({ name, figures }) => [
    name,
    pair(figures, ({ p99Ms }) => millis(p99Ms)),
    figures.kvd === undefined ? '–' : millis(figures.kvd.loopMaxMs),
  ]);
  return markdownTable(['background work', 'put p99 (ms)', 'longest event loop delay (ms)'], lines);
}
