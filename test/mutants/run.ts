/**
 * Runs mutation tests: injects each known bug, runs the test that should detect it, and reports the
 * mutants that survive. Arguments are mutant ids or areas; by default all mutants run. A path
 * argument, such as `packages/raft`, runs the tests under that path instead.
 *
 *   npm run test:mutants -- [NAME...] [PATH] [--sample N] [--seed N] [--jobs N]
 */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { SeededRandom } from '@quorate/base';
import { summarize } from '../support/tally.ts';
import { areas, mutants } from './all.ts';
import type { Mutant } from './mutant.ts';
import { freshSeed, inParallel, positiveInteger } from './runner.ts';
import type { Verdict } from './trial.ts';

const trial = fileURLToPath(new URL('trial.js', import.meta.url));
/** A mutant counts as detected if its test hangs for this multiple of the normal duration. */
const timeoutFactor = 10;
const timeoutMsMin = 60_000;
/** Timeout for the first run, when the normal duration is not yet known. */
const firstMsMax = 30 * 60_000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    sample: { type: 'string', default: String(mutants.length) },
    seed: { type: 'string', default: freshSeed() },
    jobs: { type: 'string', default: '1' },
  },
});
const isTest = (name: string): boolean => name.includes('/');
const names = positionals.filter((name) => !isTest(name));
const otherTest = positionals.find(isTest);
const chosen = sampleOf(names.length === 0 ? mutants : names.flatMap(named));
const survivors: Mutant[] = [];
const testOf = (mutant: Mutant): string => otherTest ?? mutant.test;

/** Functions that kill the running trials. */
const kills = new Set<() => void>();
process.on('exit', () => {
  for (const kill of kills) kill();
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

await inParallel(new Set(chosen.map(testOf)), positiveInteger('jobs', values.jobs), (test) =>
  tryAll(
    test,
    chosen.filter((mutant) => testOf(mutant) === test),
  ),
);
const detectedCount = chosen.length - survivors.length;
summarize(`${detectedCount} of ${chosen.length} mutants detected`);
if (chosen.length < mutants.length) summarize(`${mutants.length - chosen.length} not run`);
process.exitCode = survivors.length === 0 ? 0 : 1;

/** Picks `--sample` mutants at random. */
function sampleOf(all: readonly Mutant[]): readonly Mutant[] {
  const size = positiveInteger('sample', values.sample);
  const random = new SeededRandom(positiveInteger('seed', values.seed));
  const sample = [...all];
  while (sample.length > size) sample.splice(random.below(sample.length), 1);
  return sample;
}

function named(name: string): readonly Mutant[] {
  const found = areas[name] ?? mutants.filter(({ id }) => id === name);
  if (found.length === 0) throw new Error(`unknown mutant or area: ${name}`);
  return found;
}

/** Runs all mutants of a test in one process, and starts a new process after each hang. */
async function tryAll(test: string, group: readonly Mutant[]): Promise<void> {
  let left = group;
  while (left.length > 0) left = left.slice(await tryUntilHung(test, left));
}

/** Resolves with the number of mutants that got a verdict. */
function tryUntilHung(test: string, group: readonly Mutant[]): Promise<number> {
  // A separate process group lets one signal kill the child and all its descendants.
  const ids = group.map(({ id }) => id);
  const child = fork(trial, [test, ...ids], { detached: true });
  const kill = (): void => void process.kill(-child.pid!, 'SIGKILL');
  kills.add(kill);
  let finishedCount = 0;
  let sinceMs = Date.now();
  let limitMs = firstMsMax;
  let isSound = false;
  let timer = setTimeout(kill, limitMs);
  child.on('message', ({ id, failure }: Verdict) => {
    clearTimeout(timer);
    if (id === undefined) {
      if (failure !== undefined) throw new Error(`${test} fails without any mutant: ${failure}`);
      isSound = true;
      limitMs = Math.max(timeoutFactor * (Date.now() - sinceMs), timeoutMsMin);
    } else {
      report(group[finishedCount++]!, failure);
    }
    sinceMs = Date.now();
    timer = setTimeout(kill, limitMs);
  });
  return new Promise((resolve, reject) => {
    child.on('exit', (code, signal) => {
      clearTimeout(timer);
      kills.delete(kill);
      if (signal === 'SIGKILL' && isSound && finishedCount < group.length)
        report(group[finishedCount++]!, 'the test hangs');
      if (isSound && (code === 0 || signal === 'SIGKILL')) resolve(finishedCount);
      else reject(new Error(`the runner for ${test} exited with ${signal ?? code}`));
    });
  });
}

function report(mutant: Mutant, failure: string | undefined): void {
  if (failure === undefined) survivors.push(mutant);
  const verdict = failure === undefined ? 'SURVIVED' : 'detected';
  console.log(`${verdict} ${mutant.id} (${testOf(mutant)}): ${failure ?? mutant.fault}`);
}
