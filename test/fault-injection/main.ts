/**
 * Runs the randomized tests with new seeds, and publishes their results step by step.
 *
 *   npm run fault-injection -- [STEP[=SIZE]...] [--minutes N] [--seed N] [--jobs N] [--write]
 *   npm run fault-injection -- --publish STEP...
 *   npm run fault-injection -- --list
 *
 * Logs and rows are saved in test/results/fault-injection after each batch, so that an interrupted
 * run keeps what it has finished. See docs/internals/testing.md.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { positiveInteger, randomSeed } from '../support/arguments.ts';
import { currentCommit, describeHardware } from '../support/provenance.ts';
import { pagePath, type Row, type Rows, rowsPath, withResults } from './page.ts';
import { batchesOf, type PlannedStep, planSteps } from './plan.ts';
import { StepResult } from './results.ts';
import { type Batch, type Step, steps } from './steps.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    minutes: { type: 'string' },
    seed: { type: 'string', default: randomSeed() },
    jobs: { type: 'string', default: String(availableParallelism()) },
    only: { type: 'string', default: '' },
    write: { type: 'boolean', default: false },
    publish: { type: 'boolean', default: false },
    list: { type: 'boolean', default: false },
  },
});
const root = process.cwd();
const logs = join(root, 'test', 'results', 'fault-injection');
const seed = positiveInteger('--seed', values.seed);
const jobs = positiveInteger('--jobs', values.jobs);
const minutes = Number(values.minutes ?? (positionals.length === 0 ? 60 : Number.POSITIVE_INFINITY));
if (!(minutes >= 0)) throw new Error(`--minutes must be a number, not "${values.minutes}"`);
const plan = planSteps(positionals, Number.isFinite(minutes)).filter(({ step }) => step.name.includes(values.only));
if (plan.length === 0) throw new Error(`no step's name contains "${values.only}"`);

if (values.list) list();
else if (values.publish) publishSavedRows();
else await runPlan();

function list(): void {
  for (const { id, name, size, unit } of steps) {
    console.log(`${id.padEnd(16)} ${name}${unit === undefined ? '' : ` (${unit}: ${size})`}`);
  }
}

function publishSavedRows(): void {
  if (positionals.length === 0) throw new Error('--publish needs the steps whose last results it should publish');
  for (const { step } of plan) publish(step, JSON.parse(readFileSync(savedRowPath(step), 'utf8')) as Row);
}

async function runPlan(): Promise<void> {
  mkdirSync(logs, { recursive: true });
  const tested = describeCheckout();
  const endMs = Date.now() + minutes * 60_000;
  for (const [i, planned] of plan.entries()) {
    // Steps without a size share the remaining time equally.
    const shares = Number.isFinite(planned.size)
      ? 1
      : plan.slice(i).filter(({ size }) => !Number.isFinite(size)).length;
    const result = await runStep(planned, Date.now() + (endMs - Date.now()) / shares, tested);
    console.log(`${planned.step.id}: ${result}`);
    if (result.failures.length > 0) process.exitCode = 1;
  }
}

async function runStep(planned: PlannedStep, endMs: number, tested: string): Promise<StepResult> {
  const { step } = planned;
  const result = new StepResult(step);
  const batches = batchesOf(planned, { seed, jobs }, () => Date.now() >= endMs);
  const drain = async (): Promise<void> => {
    for (const batch of batches) {
      await runBatch(step, batch, result);
      const argument = step.unit === undefined ? step.id : `${step.id}=${result.size}`;
      const row = { verdict: result.verdict, result: String(result), argument, run: `${tested}; seed ${seed}` };
      writeFileSync(savedRowPath(step), JSON.stringify(row));
      if (values.write) publish(step, row);
    }
  };
  await Promise.all(Array.from({ length: step.runs === 'parallel' ? jobs : 1 }, drain));
  return result;
}

async function runBatch(step: Step, batch: Batch, result: StepResult): Promise<void> {
  const command = step.command(batch);
  const log = join(logs, `${step.id}-${batch.seed}.log`);
  console.log(`${command} > ${log}`);
  const startedMs = Date.now();
  const output = openSync(log, 'w');
  const env = { ...process.env, NO_COLOR: '1' };
  const [code] = await once(spawn(command, { shell: true, cwd: root, env, stdio: ['ignore', output, output] }), 'exit');
  closeSync(output);
  result.size += batch.size;
  result.addOutput(readFileSync(log, 'utf8'));
  if (code !== 0) result.failures.push(command);
  const seconds = Math.round((Date.now() - startedMs) / 1_000);
  console.log(`${step.id}, seed ${batch.seed}: ${code === 0 ? 'finished' : 'FAILED'} in ${seconds} s`);
}

function savedRowPath({ id }: Step): string {
  return join(logs, `${id}.json`);
}

function publish({ id }: Step, row: Row): void {
  const rows = { ...(JSON.parse(readFileSync(join(root, rowsPath), 'utf8')) as Rows), [id]: row };
  writeFileSync(join(root, rowsPath), `${JSON.stringify(rows, undefined, 2)}\n`);
  writeFileSync(join(root, pagePath), withResults(readFileSync(join(root, pagePath), 'utf8'), rows));
}

function describeCheckout(): string {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
  // Rows from an earlier invocation modify the docs, but not the code under test.
  const isClean = spawnSync('git', ['diff', '--quiet', 'HEAD', '--', ':!docs'], { cwd: root }).status === 0;
  const commit = isClean ? currentCommit().replace(/-dirty$/, '') : currentCommit();
  const day = new Date().toISOString().slice(0, 10);
  return `commit ${commit} (${version}), ${day}; ${describeHardware()}, Node.js ${process.version}`;
}
