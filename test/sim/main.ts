/** `npm run sim`: runs simulator seeds until one fails, then shrinks it and prints its timeline. */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import * as built from '@quorate/sim';
import { cpuSeconds } from '../support/cpu-time.ts';
import { tally } from '../support/tally.ts';
import { bundle } from './bundle.ts';
import { changedLines } from './changed-lines.ts';
import { probePlugin } from './code-coverage.ts';
import { changedPoints, coverageTable, packagePoints, type SourcePoint, unreachedLines } from './coverage-reports.ts';
import { takeHits } from './hits.ts';
import { Reach } from './reach.ts';
import { startSeedMonitor } from './seed-monitor.ts';
import { SeedRunner, type SimModule } from './seed-runner.ts';
import { describeSearch, undirectedNotice } from './summary.ts';

const { kindsFor, seedKinds, workloadTypes } = built;
const root = process.cwd();
const hangSeconds = 120;
const usage = `Usage: npm run sim -- [options]

  --seeds COUNT     run this many seeds (default: 100)
  --cpu-seconds S   run seeds until the process has used this much CPU time
  --first N         start at seed N (default: a random one)
  --seed N          run only seed N
  --changed REV     favor the workloads that execute the lines changed since REV, or in the range A..B,
                    and list the changed lines that no seed reached
  --coverage        print the coverage of the packages
  --uncovered PATH  with --coverage, also list the lines under PATH that no seed reached
  --kind NAME       run only seeds of this kind: ${seedKinds.join(', ')}
  --workload NAME   make this the main workload of every seed: ${workloadTypes.map(({ name }) => name).join(', ')}
  --local-reads     turn local reads on in every seed, with their workload where it fits
  --tiny-budget     shrink the members' byte budgets in every seed that allows it, so that calls wait
  --small-limits    shrink the limits of the client and the recipes in every seed that allows it
  --only LIST       with --seed, keep only these workloads, modules with small limits and fault numbers
  --no-shrink       print a failure without shrinking it
  --keep-going      continue after a failure, and print one line for each
  --sometimes       print how often each "sometimes" assertion was reached

Exits with 1 if a seed fails or a long run never reaches a "sometimes" assertion, and with 2 for
invalid options. A seed that uses ${hangSeconds} s of CPU time counts as an infinite loop: it is printed, and
the process is killed.`;

const flags = parseFlags();
const cpuLimit = numberOf('cpu-seconds');
const single = numberOf('seed');
const first = single ?? numberOf('first') ?? randomInt(2 ** 40);
const count = single === undefined ? (numberOf('seeds') ?? (cpuLimit === undefined ? 100 : Infinity)) : 1;
const only = flags.only?.split(',');
if (single !== undefined && [flags.seeds, flags.first, cpuLimit].some((value) => value !== undefined)) {
  reject('--seed cannot be combined with --seeds, --first or --cpu-seconds');
}
if (only !== undefined && single === undefined) reject('--only requires --seed');
if (flags.workload !== undefined && !workloadTypes.some(({ name }) => name === flags.workload)) {
  reject(`unknown workload ${flags.workload}`);
}
const kinds = flags.workload === undefined ? seedKinds : kindsFor(flags.workload);
const kind = kinds.find((name) => name === flags.kind);
if (kind !== flags.kind) reject(`--kind must be one of ${kinds.join(', ')}`);
if (flags.changed !== undefined && flags.coverage === true) reject('--changed cannot be combined with --coverage');
if (flags.uncovered !== undefined && flags.coverage !== true) reject('--uncovered requires --coverage');

const changed = flags.changed === undefined ? undefined : pointsChangedIn(flags.changed);
const measured = changed ?? (flags.coverage === true ? packagePoints(root) : undefined);
const sim = measured === undefined ? built : await loadWithProbes(measured);
const { workload, 'local-reads': localReads, 'tiny-budget': tinyBudget, 'small-limits': smallLimits } = flags;
const runner = new SeedRunner(sim, first, { kind, workload, localReads, tinyBudget, smallLimits, only });
const parts = only === undefined ? [] : ['none', ...sim.partsOf(runner.optionsOf(first, undefined))];
const unknown = only?.find((name) => !parts.includes(name));
if (unknown !== undefined) reject(`--only: the seed has no part named ${unknown}; choose from ${parts.join(', ')}`);
const reach = new Reach();
const sometimes = new sim.SometimesTotals();
const totals = new Map([
  ['clusters', 0],
  ['failures', 0],
]);
const faults = new Map<string, number>();
const replays: string[] = [];
// Faults cause thousands of errors, and only the replay of one seed prints a stack.
if (single === undefined) Error.stackTraceLimit = 0;
const announce = startSeedMonitor(hangSeconds);
console.log(`first seed: ${first}`);
for (let seed = first; seed < first + count && cpuSeconds() < (cpuLimit ?? Infinity); seed++) {
  const next = runner.shares.next(changed && reach.exploringWeightsFor(changed, runner.targets));
  // A single seed must be the run that its command names.
  const target = single === undefined ? next : undefined;
  const label = `${seed} (${sim.replayCommand(runner.optionsOf(seed, target))})`;
  add('clusters', 1);
  announce(label);
  const result = await runner.run(seed, target);
  announce(undefined);
  reach.add(next, takeHits());
  if (!(result instanceof Error)) {
    for (const [name, value] of result.tallies) add(name, value);
    for (const [name, value] of result.faults) add(name, value, faults);
    sometimes.add(result.sometimes);
    continue;
  }
  add('failures', 1);
  process.exitCode = 1;
  console.log(`seed ${label} failed: ${result.violation.split('\n')[0]}`);
  if (flags['keep-going'] === true) {
    replays.push(sim.replayCommand(result.options));
    continue;
  }
  const smallest = flags['no-shrink'] === true || only !== undefined ? result : await sim.shrinkSeed(result);
  replays.push(sim.replayCommand(smallest.options));
  console.log(`\n${smallest.message}\n`);
  if (single !== undefined) console.log(smallest.cause);
  break;
}
if (single === undefined) console.log(`CPU seconds by workload: ${runner.shares.describe()}`);
if (measured !== undefined) printCoverage(measured);
if (flags.sometimes === true) console.log(sometimes.describe());
for (const violation of sometimes.violations()) {
  console.log(violation);
  process.exitCode = 1;
}
tally({ ...Object.fromEntries(totals), 'CPU seconds': Number(cpuSeconds().toFixed(1)) });
printSummary();

function parseFlags() {
  const numbers = {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    first: { type: 'string' },
    'cpu-seconds': { type: 'string' },
  } as const;
  const options = {
    ...numbers,
    changed: { type: 'string' },
    coverage: { type: 'boolean' },
    uncovered: { type: 'string' },
    kind: { type: 'string' },
    workload: { type: 'string' },
    only: { type: 'string' },
    'local-reads': { type: 'boolean' },
    'tiny-budget': { type: 'boolean' },
    'small-limits': { type: 'boolean' },
    'no-shrink': { type: 'boolean' },
    'keep-going': { type: 'boolean' },
    sometimes: { type: 'boolean' },
    help: { type: 'boolean' },
  } as const;
  try {
    const { values } = parseArgs({ options });
    if (values.help !== true) return values;
  } catch (error) {
    reject((error as Error).message);
  }
  console.log(usage);
  process.exit(0);
}

function numberOf(name: 'seed' | 'seeds' | 'first' | 'cpu-seconds'): number | undefined {
  const text = flags[name];
  if (text !== undefined && !/^\d{1,15}$/.test(text)) reject(`--${name} must be a non-negative integer, not ${text}`);
  return text === undefined ? undefined : Number(text);
}

function pointsChangedIn(revisions: string): SourcePoint[] {
  try {
    const points = changedPoints(root, changedLines(root, revisions));
    return points.length > 0 ? points : reject(`--changed ${revisions} finds no changed code in the packages`);
  } catch (error) {
    reject(`--changed: ${(error as Error).message}`);
  }
}

async function loadWithProbes(points: readonly SourcePoint[]): Promise<SimModule> {
  const plugin = probePlugin(root, [...new Set(points.map(({ file }) => file))]);
  const { directory } = await bundle(root, ['packages/sim/src/index.ts'], plugin);
  return import(pathToFileURL(join(directory, 'index.mjs')).href);
}

function printCoverage(points: readonly SourcePoint[]): void {
  if (changed !== undefined) {
    const lines = unreachedLines(points, reach);
    const heading = lines.length > 0 ? 'changed lines that no seed reached:' : 'the seeds reached all changed lines';
    console.log([heading, ...lines].join('\n  '));
    return;
  }
  const listed = points.filter(({ file }) => flags.uncovered !== undefined && file.startsWith(flags.uncovered));
  console.log([...unreachedLines(listed, reach), coverageTable(points, reach)].join('\n'));
}

function printSummary(): void {
  const seeds = totals.get('clusters')!;
  const virtualSeconds = totals.get('virtual seconds') ?? 0;
  const unreachedCount = sometimes.violations().length;
  console.log(
    `\n${describeSearch({ seeds, cpuSeconds: cpuSeconds(), replays, unreachedCount, faults, virtualSeconds })}`,
  );
  const hasStoppedAtFailure = replays.length > 0 && flags['keep-going'] !== true;
  if (changed === undefined || single !== undefined || hasStoppedAtFailure) return;
  const notice = undirectedNotice(
    seeds,
    runner.targets,
    reach.weightsFor(changed),
    seeds < count ? 'cpu-seconds' : 'seeds',
  );
  if (notice !== undefined) console.log(notice);
}

function reject(message: string): never {
  console.error(`${message}\n\n${usage}`);
  process.exit(2);
}

function add(name: string, value: number, sums: Map<string, number> = totals): void {
  sums.set(name, (sums.get(name) ?? 0) + value);
}
