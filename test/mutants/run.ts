/**
 * Runs mutation tests: injects each known bug, runs the test that should detect it, and reports the
 * mutants that survive. Arguments are mutant ids or areas; by default all mutants run. A path
 * argument, such as `packages/raft`, runs the tests under that path instead.
 *
 *   npm run test:mutants -- [NAME...] [PATH] [--sample N] [--seed N] [--jobs N]
 */
import { parseArgs } from 'node:util';
import { summarize } from '../support/tally.ts';
import { areas, mutants } from './all.ts';
import type { Mutant } from './mutant.ts';
import { freshSeed, inParallel, positiveInteger, sampleOf } from './runner.ts';
import { TestProcess } from './test-process.ts';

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
const chosen = sampleOf(
  names.length === 0 ? mutants : names.flatMap(named),
  positiveInteger('sample', values.sample),
  positiveInteger('seed', values.seed),
);
const survivors: Mutant[] = [];
const testOf = (mutant: Mutant): string => otherTest ?? mutant.test;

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

function named(name: string): readonly Mutant[] {
  const found = areas[name] ?? mutants.filter(({ id }) => id === name);
  if (found.length === 0) throw new Error(`unknown mutant or area: ${name}`);
  return found;
}

/** Runs all mutants of a test in one process. */
async function tryAll(test: string, group: readonly Mutant[]): Promise<void> {
  const runner = new TestProcess();
  const { failure } = await runner.run({ test });
  if (failure !== undefined) throw new Error(`${test} fails without any mutant: ${failure}`);
  for (const mutation of group) report(mutation, (await runner.run({ test, mutation })).failure);
  runner.close();
}

function report(mutant: Mutant, failure: string | undefined): void {
  if (failure === undefined) survivors.push(mutant);
  const verdict = failure === undefined ? 'SURVIVED' : 'detected';
  console.log(`${verdict} ${mutant.id} (${testOf(mutant)}): ${failure ?? mutant.fault}`);
}
