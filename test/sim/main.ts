/** `npm run sim`: runs simulator seeds until one fails, then shrinks it and prints its timeline. */
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { SimulatedCrash } from '@quorate/base';
import {
  kindsFor,
  runSeed,
  SeedFailure,
  type SimCluster,
  SometimesTotals,
  seedKinds,
  shrinkSeed,
  workloadTypes,
} from '@quorate/sim';
import { cpuSeconds } from '../support/cpu-time.ts';
import { tuneSimulatorHeap } from '../support/simulator/simulator-heap.ts';
import { tally } from '../support/tally.ts';
import { startHangWatchdog } from './hang-watchdog.ts';

const hangSeconds = 120;
const usage = `Usage: npm run sim -- [options]

  --seeds COUNT     run this many seeds (default: 100)
  --cpu-seconds S   run seeds until the process has used this much CPU time
  --first N         start at seed N (default: a random one)
  --seed N          run only seed N
  --kind NAME       run only seeds of this kind: ${seedKinds.join(', ')}
  --workload NAME   always include this workload: ${workloadTypes.map(({ name }) => name).join(', ')}
  --local-reads     turn local reads on in every seed, with their workload where it fits
  --tiny-budget     shrink the members' byte budgets in every seed that allows it, so that calls wait
  --only LIST       with --seed, run only these workloads and fault numbers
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
const kind = kindsFor(flags.workload).find((name) => name === flags.kind);
if (kind !== flags.kind) reject(`--kind must be one of ${kindsFor(flags.workload).join(', ')}`);

let current: SimCluster | undefined;
// An unhandled rejection would end a real member, so it fails the seed.
process.on('unhandledRejection', (error) => {
  if (!(error instanceof SimulatedCrash)) current?.scheduler.fail(error);
});

const totals = new Map([
  ['clusters', 0],
  ['failures', 0],
]);
const costs = new Map(seedKinds.map((name) => [name, { count: 0, seconds: 0 }]));
const sometimes = new SometimesTotals();
tuneSimulatorHeap();
// Faults cause thousands of errors, and only the replay of one seed prints a stack.
if (single === undefined) Error.stackTraceLimit = 0;
const announce = startHangWatchdog(hangSeconds);
console.log(`first seed: ${first}`);
for (let seed = first; seed < first + count && cpuSeconds() < (cpuLimit ?? Infinity); seed++) {
  add('clusters', 1);
  announce(seed);
  try {
    const { workload, 'local-reads': localReads, 'tiny-budget': tinyBudget } = flags;
    const options = { seed, kind, workload, localReads, tinyBudget, only };
    const startSeconds = cpuSeconds();
    const report = await runSeed({ ...options, onCluster: (one) => (current = one) });
    const cost = costs.get(report.kind)!;
    cost.count++;
    cost.seconds += cpuSeconds() - startSeconds;
    for (const [name, value] of report.tallies) add(name, value);
    sometimes.add(report.sometimes);
  } catch (error) {
    if (!(error instanceof SeedFailure)) throw error;
    add('failures', 1);
    process.exitCode = 1;
    console.log(`seed ${seed} failed after ${cpuSeconds().toFixed(1)} s of CPU: ${error.violation.split('\n')[0]}`);
    if (flags['keep-going'] === true) continue;
    announce(undefined);
    const smallest = flags['no-shrink'] === true || only !== undefined ? error : await shrinkSeed(error);
    console.log(`\n${smallest.message}\n`);
    if (single !== undefined) console.log(smallest.cause);
    break;
  }
}
for (const [name, cost] of costs)
  if (cost.count > 0) console.log(`${name}: ${cost.count} passed in ${cost.seconds.toFixed(1)} s of CPU`);
if (flags.sometimes === true) console.log(sometimes.describe());
for (const violation of sometimes.violations()) {
  console.log(violation);
  process.exitCode = 1;
}
tally({ ...Object.fromEntries(totals), 'CPU seconds': Number(cpuSeconds().toFixed(1)) });

function parseFlags() {
  const numbers = {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    first: { type: 'string' },
    'cpu-seconds': { type: 'string' },
  } as const;
  const options = {
    ...numbers,
    kind: { type: 'string' },
    workload: { type: 'string' },
    only: { type: 'string' },
    'local-reads': { type: 'boolean' },
    'tiny-budget': { type: 'boolean' },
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

function reject(message: string): never {
  console.error(`${message}\n\n${usage}`);
  process.exit(2);
}

function add(name: string, value: number): void {
  totals.set(name, (totals.get(name) ?? 0) + value);
}
