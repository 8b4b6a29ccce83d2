/**
 * Injects the bugs of the catalog one at a time, and reports which of them a detector finds. A NAME
 * is an area or the id of a bug.
 *
 *   npm run test:bugs -- [NAME...] [--sample N] [--seed N] [--jobs N]
 *     [--detector tests] [PATH]
 *     --detector simulator [--cpu-seconds 60] [--target WORKLOAD/KIND]...
 *
 * `tests` runs each bug's own test, or those under PATH, and exits with 1 if it misses a bug.
 * `simulator` searches fresh seeds, and exits with 1 only if a seed fails for another reason.
 */
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { positiveInteger, randomSeed } from '../support/arguments.ts';
import { summarize } from '../support/tally.ts';
import { type Bug, checkApplies, type Finding } from './bug.ts';
import { areas, selectBugs } from './catalog.ts';
import { inParallel, sampleOf } from './runner.ts';
import { findingOf, search } from './simulator/search.ts';
import { bundleSimulator, bundleWithBug, memoized, simulatorNode } from './simulator/simulator-process.ts';
import { TestProcess } from './tests/test-process.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    detector: { type: 'string', default: 'tests' },
    // `--set NAME` is the same as NAME.
    set: { type: 'string', multiple: true, default: [] },
    sample: { type: 'string' },
    seed: { type: 'string', default: randomSeed() },
    jobs: { type: 'string' },
    'cpu-seconds': { type: 'string' },
    target: { type: 'string', multiple: true },
  },
});
const usesTests = values.detector === 'tests';
const paths = positionals.filter((name) => name.includes('/'));
if (!usesTests && values.detector !== 'simulator') throw new Error('--detector must be tests or simulator');
if (usesTests && (values['cpu-seconds'] ?? values.target) !== undefined) {
  throw new Error('--cpu-seconds and --target require --detector simulator');
}
if (paths.length > (usesTests ? 1 : 0)) throw new Error('only --detector tests accepts a path, and only one');
const seed = positiveInteger('--seed', values.seed);
// Tests run one at a time by default, because one that times out on a busy host would count as a detection.
const jobs = positiveInteger('--jobs', values.jobs ?? String(usesTests ? 1 : availableParallelism()));
const root = process.cwd();
const names = [...values.set, ...positionals.filter((name) => !paths.includes(name))];
const selected = selectBugs(names, (bug) => (usesTests ? testOf(bug) : bug.violates) !== undefined);
const chosen = sampleOf(selected, positiveInteger('--sample', values.sample ?? String(selected.length)), seed);
for (const bug of chosen) checkApplies(root, bug);
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

const found = new Set<Bug>();
console.log(`injecting ${chosen.length} of ${selected.length} bugs, with --seed ${seed}`);
await (usesTests ? runTests() : runSimulator());

async function runTests(): Promise<void> {
  const untested = chosen.find((bug) => testOf(bug) === undefined);
  if (untested !== undefined) throw new Error(`${untested.id} has no test; pass a path or --detector simulator`);
  await inParallel(new Set(chosen.map((bug) => testOf(bug)!)), jobs, async (test) => {
    const runner = new TestProcess();
    const baseline = await runner.run({ test });
    if (baseline.failure !== undefined) throw new Error(`${test} fails without a bug: ${baseline.failure}`);
    for (const bug of chosen.filter((one) => testOf(one) === test)) {
      const { failure } = await runner.run({ test, mutation: bug });
      record(bug, { isFound: failure !== undefined, text: `${test}: ${failure ?? 'passes'}` });
    }
    runner.close();
  });
  printScores();
  if (found.size < chosen.length) process.exitCode = 1;
}

async function runSimulator(): Promise<void> {
  const cpuSecondsMax = positiveInteger('--cpu-seconds', values['cpu-seconds'] ?? '60');
  const weights = Object.fromEntries((values.target ?? []).map((target) => [target, 1]));
  const withoutBug = memoized((await bundleSimulator(root)).simulator);
  const unexplained = new Set<number>();
  const onUnexplained = (failed: number, reason: string): void => {
    if (!unexplained.has(failed)) console.log(`ERROR  seed ${failed} ${reason}`);
    unexplained.add(failed);
    process.exitCode = 1;
  };
  await inParallel(chosen, jobs, async (bug) => {
    const withBug = await bundleWithBug(root, bug);
    if (withBug === undefined) return record(bug, { isFound: false, text: `the simulator does not load ${bug.file}` });
    const options = { withBug, withoutBug, firstSeed: seed, cpuSecondsMax, weights, onUnexplained };
    record(bug, findingOf(await search({ ...options, localReads: bug.needsLocalReads }), seed));
  });
  printScores();
  summarize(`${cpuSecondsMax} s of CPU time per bug, on Node.js ${simulatorNode.line}`);
  if (unexplained.size > 0) summarize(`seeds that failed for another reason: ${[...unexplained].join(', ')}`);
}

function testOf(bug: Bug): string | undefined {
  return paths[0] ?? bug.test;
}

function record(bug: Bug, { isFound, text }: Finding): void {
  if (isFound) found.add(bug);
  console.log(isFound ? `found  ${bug.id} (${text})` : `MISSED ${bug.id} (${text}): ${bug.fault}`);
}

function printScores(): void {
  const liveness = usesTests ? [] : chosen.filter(({ violates }) => violates === 'liveness');
  for (const [name, group] of [...areas, ['liveness bugs of all areas', liveness] as const]) {
    const bugs = group.filter((bug) => chosen.includes(bug));
    const missed = bugs.filter((bug) => !found.has(bug)).map(({ id }) => id);
    const score = `${name}: found ${bugs.length - missed.length} of ${bugs.length}`;
    if (bugs.length > 0) console.log(missed.length === 0 ? score : `${score}, missed ${missed.join(', ')}`);
  }
  summarize(`found ${found.size} of ${chosen.length}`);
}
