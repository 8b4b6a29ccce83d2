/**
 * Scores the simulator and the unit tests on a random sample of mechanical mutants of changed lines.
 * Repeating a command with its seed resumes it.
 *
 *   npm run test:generated -- --changed REV|A..B [--packages NAME,...] [--sample 60] [--seed N]
 *     [--cpu-seconds 30] [--survey-seconds 180] [--jobs N] [--results FILE]
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { changedLines } from '../../sim/changed-lines.ts';
import { probePlugin, unitAround, unitsOfFile } from '../../sim/code-coverage.ts';
import type { Target } from '../../sim/cpu-shares.ts';
import { type CodePoint, type Hits, reaches } from '../../sim/hits.ts';
import { Reach } from '../../sim/reach.ts';
import { positiveInteger, randomSeed } from '../../support/arguments.ts';
import { summarize } from '../../support/tally.ts';
import { checkApplies, type Finding } from '../bug.ts';
import { inParallel, sampleOf } from '../runner.ts';
import { findingOf, search } from '../simulator/search.ts';
import { bundleSimulator, bundleWithBug, EarlyExit, memoized } from '../simulator/simulator-process.ts';
import { TestProcess } from '../tests/test-process.ts';
import { generateMutants } from './generate.ts';
import { loadResults, type SampledMutant, type SampleResults, saveResults } from './sample-results.ts';
import { nearestFirst, unitTestsFor } from './unit-tests.ts';

const { values } = parseArgs({
  options: {
    changed: { type: 'string' },
    packages: { type: 'string' },
    sample: { type: 'string', default: '60' },
    seed: { type: 'string', default: randomSeed() },
    'cpu-seconds': { type: 'string', default: '30' },
    'survey-seconds': { type: 'string', default: '180' },
    jobs: { type: 'string', default: String(availableParallelism()) },
    results: { type: 'string' },
  },
});
if (values.changed === undefined) throw new Error('--changed must name a commit or a range of commits');
const settings = {
  changed: values.changed,
  packages: values.packages?.split(',') ?? [],
  sample: positiveInteger('--sample', values.sample),
  seed: positiveInteger('--seed', values.seed),
  cpuSeconds: positiveInteger('--cpu-seconds', values['cpu-seconds']),
  surveySeconds: positiveInteger('--survey-seconds', values['survey-seconds']),
};
const jobs = positiveInteger('--jobs', values.jobs);
const root = process.cwd();
const path = values.results ?? join('test', 'results', `mutants-${settings.seed}.json`);
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

const results = loadResults(path, settings) ?? (await drawSample());
const { mutants } = results;
for (const mutant of mutants) checkApplies(root, mutant);
const points = new Map(mutants.map((mutant) => [mutant, pointOf(mutant)]));
saveResults(path, results);
console.log(`${mutants.length} of ${results.population} mutants, with --seed ${settings.seed}; results are in ${path}`);

if (mutants.some(({ weights }) => weights === undefined)) await surveyWorkloads();
const withoutBug = memoized((await bundleSimulator(root)).simulator);
await inParallel(
  mutants.filter(({ simulator }) => simulator === undefined),
  jobs,
  async (mutant) => record(mutant, 'simulator', await simulate(mutant)),
);
const missed = mutants.filter(({ simulator }) => !simulator!.isFound);
await surveyTests();
await inParallel(
  missed.filter(({ tests }) => tests === undefined),
  jobs,
  async (mutant) => record(mutant, 'tests', await runTests(mutant)),
);

const survivors = missed.filter(({ tests }) => !tests!.isFound);
for (const { id, fault } of survivors) console.log(`SURVIVED ${id}: ${fault}`);
const unreachedCount = missed.filter(({ isReached }) => !isReached).length;
summarize(`the simulator found ${mutants.length - missed.length} of ${mutants.length} mutants`);
summarize(`no seed of the survey executed ${unreachedCount} of the ${missed.length} that it missed`);
summarize(`the simulator or a unit test found ${mutants.length - survivors.length} of ${mutants.length}`);
for (const text of results.unexplained) summarize(text);
process.exitCode = results.unexplained.length === 0 ? 0 : 1;

async function drawSample(): Promise<SampleResults> {
  const lines = [...changedLines(root, settings.changed)].filter(([file]) => packageOf(file) !== 'sim');
  const unchanged = settings.packages.filter((name) => !lines.some(([file]) => packageOf(file) === name));
  if (unchanged.length > 0) throw new Error(`${settings.changed} changes no package named ${unchanged.join(' or ')}`);
  const chosen = lines.filter(
    ([file]) => settings.packages.length === 0 || settings.packages.includes(packageOf(file)),
  );
  const all = await generateMutants(root, new Map(chosen));
  if (all.length === 0) throw new Error(`the lines that ${settings.changed} changes have no mutants`);
  const sample = sampleOf(all, settings.sample, settings.seed);
  return { settings, population: all.length, mutants: sample, testFiles: {}, unexplained: [] };
}

function packageOf(file: string): string {
  return file.split('/')[1]!;
}

function pointOf({ file, offset, from }: SampledMutant): CodePoint {
  return { file, unit: unitAround(unitsOfFile(root, file), offset, offset + from.length) };
}

function filesOf(some: readonly SampledMutant[]): string[] {
  return [...new Set(some.map(({ file }) => file))];
}

/** Runs all workloads without a mutant, to learn which of them execute each mutant's code. */
async function surveyWorkloads(): Promise<void> {
  console.log(`measuring the coverage of the workloads for ${settings.surveySeconds} s of CPU time`);
  const directory = mkdtempSync(join(tmpdir(), 'quorate-survey-'));
  process.on('exit', () => rmSync(directory, { recursive: true }));
  const hitsFile = join(directory, 'hits.jsonl');
  const { simulator } = await bundleSimulator(root, probePlugin(root, filesOf(mutants)));
  const limits = { count: Number.POSITIVE_INFINITY, cpuSecondsMax: settings.surveySeconds, hangSeconds: 120 };
  const { seed, target, failure } = await simulator({ first: settings.seed, hitsFile, ...limits });
  if (failure !== undefined) throw new Error(`seed ${seed} of ${target} fails without a mutant: ${failure.text}`);
  const reach = new Reach();
  // The last line is empty, or was cut off when the time was up.
  for (const line of readFileSync(hitsFile, 'utf8').split('\n').slice(0, -1))
    reach.add(...(JSON.parse(line) as [Target, Hits]));
  for (const [mutant, point] of points) {
    mutant.weights = reach.weightsFor([point]);
    mutant.isReached = reach.has(point);
  }
  saveResults(path, results);
}

async function simulate(mutant: SampledMutant): Promise<Finding> {
  const { weights } = mutant;
  const withBug = Object.keys(weights!).length === 0 ? undefined : await bundleWithBug(root, mutant);
  if (withBug === undefined) return { isFound: false, text: 'no workload executes its file' };
  const { seed: firstSeed, cpuSeconds: cpuSecondsMax } = settings;
  const onUnexplained = (seed: number, reason: string): void => {
    const text = `seed ${seed} ${reason}`;
    if (!results.unexplained.includes(text)) results.unexplained.push(text);
  };
  try {
    const outcome = await search({ withBug, withoutBug, firstSeed, cpuSecondsMax, weights, onUnexplained });
    return findingOf(outcome, firstSeed);
  } catch (error) {
    // The survey has shown that the simulator loads without the mutant.
    if (error instanceof EarlyExit) return { isFound: true, text: error.message.slice(0, 300) };
    throw error;
  }
}

/** Runs each unit test file without a mutant, to learn which of the missed mutants it covers. */
async function surveyTests(): Promise<void> {
  const left = unitTestsFor(root, filesOf(missed)).filter((test) => !(test in results.testFiles));
  if (left.length > 0) console.log(`measuring the coverage of ${left.length} test files`);
  const runners = Array.from({ length: jobs }, () => new TestProcess(filesOf(missed)));
  await inParallel(left, jobs, async (test, job) => {
    const { failure, hits, cpuSeconds } = await runners[job]!.run({ test });
    if (failure !== undefined) console.log(`skipping ${test}, which fails without a mutant: ${failure}`);
    const covered = failure === undefined ? missed.filter((mutant) => reaches(hits, points.get(mutant)!)) : [];
    results.testFiles[test] = { cpuSeconds, covers: covered.map(({ id }) => id) };
    saveResults(path, results);
  });
  for (const runner of runners) runner.close();
}

/** Starts test files until their usual CPU time adds up to the limit. */
async function runTests(mutation: SampledMutant): Promise<Finding> {
  const covering = Object.keys(results.testFiles).filter((test) =>
    results.testFiles[test]!.covers.includes(mutation.id),
  );
  const runner = new TestProcess();
  let [count, cpuSeconds] = [0, 0];
  try {
    for (const test of nearestFirst(covering, mutation.file)) {
      if (cpuSeconds >= settings.cpuSeconds) break;
      count++;
      cpuSeconds += results.testFiles[test]!.cpuSeconds;
      // A test that depends on timing can fail on a busy host, so it must pass once and then fail twice.
      if ((await runner.run({ test })).failure !== undefined) continue;
      if ((await runner.run({ test, mutation })).failure === undefined) continue;
      const { failure } = await runner.run({ test, mutation });
      if (failure !== undefined) return { isFound: true, text: `${test}: ${failure}` };
    }
    return { isFound: false, text: `${count} of the ${covering.length} test files that cover it` };
  } finally {
    runner.close();
  }
}

function record(mutant: SampledMutant, by: 'simulator' | 'tests', finding: Finding): void {
  mutant[by] = finding;
  saveResults(path, results);
  console.log(`${by} ${finding.isFound ? 'found ' : 'MISSED'} ${mutant.id}: ${mutant.fault} (${finding.text})`);
}
