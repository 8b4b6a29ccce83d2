/**
 * Compares this checkout's kvd with that of other built checkouts, in alternating turns. It measures
 * every combination of the listed values and prints medians over the rounds.
 *
 *   git worktree add ../baseline COMMIT && (cd ../baseline && npm run setup)
 *   npm run bench -- compare --baseline ../baseline [--members 3] [--operations put,range]
 *     [--callers 100,1000] [--over leader] [--values 256] [--watchers 0] [--seconds 4] [--rounds 3]
 *     [--client go] [--cold] [--directory DIR] [--output DIR]
 *
 * Repeat --baseline to compare several checkouts. Ratios are relative to the first.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { count, times } from '../common/format.ts';
import { markdownTable, median, medianInterval, medians } from '../common/report.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import type { Operation } from '../generator/requests.ts';
import { basePorts, compareNewServers, type Load } from '../load/side-by-side.ts';

const { values } = parseArgs({
  options: {
    baseline: { type: 'string', multiple: true, default: [] },
    members: { type: 'string', default: '3' },
    operations: { type: 'string', default: 'put,range' },
    callers: { type: 'string', default: '100,1000' },
    over: { type: 'string', default: 'leader' },
    values: { type: 'string', default: '256' },
    watchers: { type: 'string', default: '0' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    client: { type: 'string', default: 'own' },
    cold: { type: 'boolean', default: false },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench') },
    output: { type: 'string', default: resultsDirectory },
  },
});
if (values.baseline.length === 0) throw new Error('--baseline must name a built checkout');

const builds = [...values.baseline, root].map((checkout, i) => {
  const kvd = resolve(checkout, 'packages', 'kvd');
  if (!existsSync(join(kvd, 'dist'))) throw new Error(`${checkout} is not a built checkout; run "npm run setup" there`);
  const name = values.baseline[i] ?? 'this checkout';
  return { name, kind: 'kvd', port: basePorts.kvd + 10 * i, program: join(kvd, 'bin', 'kvd.js') } as const;
});
const numbers = (list: string): number[] => list.split(',').map(Number);
const watchers = Number(values.watchers);
const loads: Load[] = (values.over.split(',') as Load['over'][]).flatMap((over) =>
  (values.operations.split(',') as Operation[]).flatMap((operation) =>
    numbers(values.values).flatMap((valueBytes) =>
      numbers(values.callers).map((callers) => ({ operation, callers, over, valueBytes, watchers })),
    ),
  ),
);
const members = Number(values.members);
const samples = await compareNewServers(
  builds,
  { members, loads },
  {
    rounds: Number(values.rounds),
    seconds: Number(values.seconds),
    directory: values.directory,
    isCold: values.cold,
    generator: generatorOf(values.client),
  },
);

const fields = ['perSecond', 'p50Ms', 'p99Ms', 'cpuMicrosPerOperation', 'residentBytes', 'failures'] as const;
const rows = samples.flatMap((perBuild, i) => {
  return perBuild.map((rounds, build) => {
    // The host's speed differs between rounds, so only samples of the same round are compared.
    const ratios = rounds.map(({ perSecond }, round) => perSecond / perBuild[0]![round]!.perSecond);
    return { ...loads[i]!, ...medians(rounds, fields)!, build: builds[build]!.name, ratio: median(ratios), ratios };
  });
});
const table = markdownTable(
  [
    ...['operation', 'callers', 'target', 'value', 'build', 'requests/s', 'ratio', '95% interval', 'by round'],
    ...['p50 (ms)', 'p99 (ms)', 'CPU per request (µs)', 'RSS per member (MB)', 'failures'],
  ],
  rows.map((row) => [
    ...[row.operation, count(row.callers), row.over, `${row.valueBytes} B`, row.build],
    ...[
      count(row.perSecond),
      times(row.ratio),
      medianInterval(row.ratios)?.map(times).join(' to ') ?? '–',
      row.ratios.map((ratio) => ratio.toFixed(2)).join(' '),
      row.p50Ms.toFixed(2),
      row.p99Ms.toFixed(2),
    ],
    ...[count(row.cpuMicrosPerOperation), count(row.residentBytes / members / 1e6), count(row.failures)],
  ]),
);
process.stdout.write(`${table}\n\nwritten to ${writeResults(values.output, { members, rows })}\n`);
