/**
 * Measures every published figure on one commit, in about 30 minutes, and writes the results to
 * docs/internals/figures/figures.json and to the tables of the README and the documentation.
 *
 *   npm run bench -- all [--resume] [--steps callers,restarts] [--repeats 2] [--smoke]
 *
 * It needs Node.js 22.13 or later, etcd, `redis-server`, Go, a checkout without changes to the code,
 * and an idle host. Each step is saved to bench/results/figures.json, and if one fails, the others
 * still run. The pages are written once all steps have results. Steps during which the host's speed
 * drifted are then repeated, each at most `--repeats` times, and the pages are updated.
 *
 * `--resume` runs the steps without results from this commit and an idle host, and the remaining
 * repeats. `--steps` runs the named steps, and keeps the results of the others. `--smoke` checks that
 * the steps work: it runs a small part of each, without repeats by default, accepts any checkout and
 * host, and writes only to bench/results/smoke.
 *
 * The steps sweep, catch-up, page-growth and mtls need no full run. If `--steps` names
 * only these, their results replace the published ones, and all other tables stay as they are.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { currentCommit, describeHardware, resultsDirectory, root } from '../common/results.ts';
import { loadSqlite } from '../common/sqlite.ts';
import { generatorOf } from '../generator/go-generator.ts';
import { type Kind, versionOf } from '../servers/programs.ts';
import { findRedis } from '../servers/redis.ts';
import { baselineOf, keepSteadier, stepsToRepeat } from './drift.ts';
import {
  type Figures,
  type Measurement,
  type Origin,
  reusableSteps,
  type StepName,
  standaloneSteps,
} from './figures.ts';
import { othersShare, readTicks } from './host-load.ts';
import { figuresPath, writePages } from './page.ts';
import { probeHost } from './probe.ts';
import { runBenchmark } from './run-benchmark.ts';
import { steps } from './steps.ts';

const { values } = parseArgs({
  options: {
    resume: { type: 'boolean', default: false },
    steps: { type: 'string' },
    repeats: { type: 'string' },
    smoke: { type: 'boolean', default: false },
  },
});
const stepNames = Object.keys(steps) as StepName[];
const selected = values.steps === undefined ? stepNames : choose('step', values.steps, stepNames);
const isStandalone = selected.every((name) => standaloneSteps.includes(name));
const required = isStandalone ? selected : stepNames;
const repeatsMax = Number(values.repeats ?? (values.smoke ? 0 : 2));
if (!Number.isSafeInteger(repeatsMax) || repeatsMax < 0) throw new Error('--repeats must be 0 or a positive integer');
const directory = values.smoke ? join(resultsDirectory, 'smoke') : resultsDirectory;
const savedFile = join(directory, 'figures.json');
const origin = describeOrigin();
// A missing requirement should show before the first step.
loadSqlite();
generatorOf('go');
process.stderr.write(`measuring ${JSON.stringify(origin)}\n`);

const isContinued = (values.resume || values.steps !== undefined) && existsSync(savedFile);
let figures = isContinued ? valid(JSON.parse(readFileSync(savedFile, 'utf8')) as Figures) : {};
mkdirSync(directory, { recursive: true });
for (const name of selected.filter((each) => !values.resume || figures[each] === undefined)) {
  const measurement = await measure(name);
  if (measurement !== undefined) save(name, measurement);
}
publishIfComplete();

// Drift is relative to the whole run, so repeats wait until every step has had its first attempt.
for (let pass = 0; pass < repeatsMax; pass++) {
  for (const name of stepsToRepeat(figures, repeatsMax).filter((each) => selected.includes(each))) {
    process.stderr.write(`repeating step ${name}, because the host's speed drifted\n`);
    const repeat = await measure(name);
    if (repeat === undefined) continue;
    save(name, keepSteadier(figures[name]!, repeat, baselineOf(figures)));
    publishIfComplete();
  }
}

const drifted = stepsToRepeat(figures, Number.POSITIVE_INFINITY);
if (drifted.length > 0) process.stderr.write(`the host's speed drifted during ${drifted.join(', ')}\n`);
const missing = missingSteps();
if (missing.length > 0) {
  if (missing.some((name) => selected.includes(name))) process.exitCode = 1;
  process.stderr.write(`no results from an idle host for ${missing.join(', ')}; continue with --resume\n`);
}

/** Throws if a program is missing or the code has uncommitted changes. */
function describeOrigin(): Origin {
  const redis = findRedis();
  if (redis === undefined) throw new Error('the benchmarks need redis-server: apt-get install redis-server');
  const numberOf = (kind: Kind): string => versionOf(kind).split(' ').at(-1)!;
  const versions = {
    kvd: numberOf('kvd'),
    etcd: numberOf('etcd'),
    redis: redis.version,
    node: process.versions.node,
  };
  // Changed pages do not count, because an earlier run may have written them.
  const diff = spawnSync('git', ['diff', '--quiet', 'HEAD', '--', '.', ':!docs', ':!*.md'], { cwd: root });
  if (diff.status !== 0 && !values.smoke) throw new Error('the code has uncommitted changes; commit them first');
  return { commit: currentCommit().replace(/-dirty$/, ''), versions, hardware: describeHardware() };
}

function valid(measured: Figures): Figures {
  if (!values.smoke) return reusableSteps(measured, origin);
  // The origin of a smoke run is not published, so steps of other commits are relabeled.
  return Object.fromEntries(Object.entries<Measurement>(measured).map(([name, step]) => [name, { ...step, origin }]));
}

/** Runs one attempt of a step between two probes. Reports a failure, and then returns undefined. */
async function measure(name: StepName): Promise<Measurement | undefined> {
  const step = steps[name];
  const commands = step.commands.map((command) => (values.smoke ? `${command} ${step.smoke}` : command));
  const probes = [probeHost()];
  const [takenAt, startedMs, ticksBefore] = [new Date().toISOString(), performance.now(), readTicks()];
  const rows: unknown[] = [];
  try {
    for (const command of commands) rows.push(...(await runBenchmark(command)));
  } catch (error) {
    process.exitCode = 1;
    process.stderr.write(`step ${name} failed: ${(error as Error).message}\n`);
    return undefined;
  }
  const durationSeconds = Math.round((performance.now() - startedMs) / 1_000);
  const share = othersShare(ticksBefore, readTicks());
  probes.push(probeHost());
  const cpu = probes.map(({ cpuMs }) => cpuMs.toFixed(0)).join(' → ');
  const sync = probes.map(({ syncMs }) => syncMs.toFixed(2)).join(' → ');
  process.stderr.write(
    `step ${name}: ${durationSeconds} s, ${Math.round(share * 100)}% of the CPU used by others, ` +
      `CPU probe ${cpu} ms, sync probe ${sync} ms\n`,
  );
  return { origin, commands, takenAt, durationSeconds, othersShare: share, probes, discarded: [], rows };
}

function save(name: StepName, measurement: Measurement): void {
  figures = { ...figures, [name]: measurement };
  writeFileSync(savedFile, `${JSON.stringify(figures, undefined, 1)}\n`);
}

function publishIfComplete(): void {
  if (missingSteps().length > 0) return;
  const kept = isStandalone ? (JSON.parse(readFileSync(join(root, figuresPath), 'utf8')) as Figures) : {};
  const measured = Object.fromEntries(required.map((name) => [name, figures[name]]));
  writePages({ ...kept, ...measured }, values.smoke ? directory : root);
}

function missingSteps(): StepName[] {
  return required.filter((name) => valid(figures)[name] === undefined);
}
