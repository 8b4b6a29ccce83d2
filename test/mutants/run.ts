/**
 * Runs mutation tests: injects each known bug, runs the test that should detect it, and reports the
 * mutants that survive. Arguments are mutant ids or areas; by default all mutants run. A path
 * argument, such as `packages/raft`, runs the tests under that path instead.
 */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { areas, mutants } from './all.ts';
import type { Mutant } from './mutant.ts';
import type { Verdict } from './trial.ts';

const trial = fileURLToPath(new URL('trial.js', import.meta.url));
/** A mutant counts as detected if its test hangs for this multiple of the normal duration. */
const timeoutFactor = 10;
const timeoutMsMin = 60_000;
/** Timeout for the first run, when the normal duration is not yet known. */
const firstMsMax = 30 * 60_000;

const signals = ['SIGINT', 'SIGTERM'] as const;

const isTest = (name: string): boolean => name.includes('/');
const names = process.argv.slice(2).filter((name) => !isTest(name));
const otherTest = process.argv.slice(2).find(isTest);
const chosen = names.length === 0 ? mutants : names.flatMap(named);
const survivors: Mutant[] = [];
const testOf = (mutant: Mutant): string => otherTest ?? mutant.test;
for (const test of new Set(chosen.map(testOf))) {
  await tryAll(
    test,
    chosen.filter((mutant) => testOf(mutant) === test),
  );
}
console.log(`\n${chosen.length - survivors.length} of ${chosen.length} mutants were detected`);
process.exitCode = survivors.length === 0 ? 0 : 1;

function named(name: string): readonly Mutant[] {
  const found = areas[name] ?? mutants.filter(({ id }) => id === name);
  if (found.length === 0) throw new Error(`unknown mutant or area: ${name}`);
  return found;
}

/** Runs all mutants of a test in one process, and starts a new process after each hang. */
async function tryAll(test: string, group: readonly Mutant[]): Promise<void> {
  console.log(`\n${test}`);
  let left = group;
  while (left.length > 0) left = left.slice(await tryUntilHung(test, left));
}

/** Resolves with the number of mutants that got a verdict. */
function tryUntilHung(test: string, group: readonly Mutant[]): Promise<number> {
  // A separate process group lets one signal kill the child and all its descendants.
  const ids = group.map(({ id }) => id);
  const child = fork(trial, [test, ...ids], { detached: true });
  const kill = (): void => void process.kill(-child.pid!, 'SIGKILL');
  const interrupt = (): void => {
    kill();
    process.exit(1);
  };
  for (const signal of signals) process.on(signal, interrupt);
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
      for (const one of signals) process.off(one, interrupt);
      if (signal === 'SIGKILL' && isSound && finishedCount < group.length)
        report(group[finishedCount++]!, 'the test hangs');
      if (isSound && (code === 0 || signal === 'SIGKILL')) resolve(finishedCount);
      else reject(new Error(`the runner for ${test} exited with ${signal ?? code}`));
    });
  });
}

function report(mutant: Mutant, failure: string | undefined): void {
  if (failure === undefined) survivors.push(mutant);
  console.log(
    failure === undefined ? `  SURVIVED ${mutant.id}: ${mutant.fault}` : `  detected ${mutant.id}: ${failure}`,
  );
}
