/**
 * Measures every published figure on one commit, in about 30 minutes, and writes the results to
 * docs/internals/figures/figures.json and to the tables of the README and the documentation.
 *
 *   npm run bench -- all [--resume] [--steps callers,restarts] [--smoke]
 *
 * It needs etcd, `redis-server`, Go, a checkout without changes to the code, and an idle host.
 * Each step is saved to bench/results/figures.json, and if one fails, the others still run. The
 * pages are written once all steps have results.
 *
 * `--resume` runs only the steps without results from this commit and an idle host. `--steps` runs
 * the named steps, and keeps those results for the others. `--smoke` checks that the steps work:
 * it runs them briefly, accepts any checkout and host, and writes only to bench/results/smoke.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { currentCommit, describeHardware, resultsDirectory } from '../common/results.ts';
import { generatorOf } from '../generator/go-generator.ts';
import { findRedis } from '../servers/clusters.ts';
import { type Kind, programOf, root } from '../servers/servers.ts';
import { type Figures, type Measurement, type Origin, reusableSteps, type StepName } from './figures.ts';
import { othersShare, readTicks } from './host-load.ts';
import { writePages } from './page.ts';

interface Step {
  /** Arguments of `npm run bench`, one string per run. */
  readonly commands: readonly string[];
  /** Further arguments that shorten each run for `--smoke`. */
  readonly smoke: string;
}

/** The steps of the README and the user manual come first. */
const steps: Readonly<Record<StepName, Step>> = {
  callers: { commands: ['callers'], smoke: '--turns 1 --warm-up 0.1' },
  memory: { commands: ['memory'], smoke: '--keys 10000 --watches 100 --leases 1000' },
  restarts: { commands: ['restarts --rounds 1'], smoke: '--kills 2' },
  'go-client': { commands: ['go-client'], smoke: '--seconds 1 --cold-rounds 1' },
  reads: { commands: ['reads'], smoke: '--turns 1 --trials 1 --loads get-1,put-1 --faults follower-killed' },
  'operation-growth': { commands: ['operation-growth'], smoke: '--only count' },
  load: {
    commands: [
      'load --callers 1000 --rounds 1 --seconds 3',
      'load --members 3 --operations kubernetes --values 6144 --watchers 200 --callers 100 --rounds 1 --seconds 3',
    ],
    smoke: '--members 1 --seconds 1 --cold',
  },
  pauses: { commands: ['pauses --rounds 1 --members 1'], smoke: '--while backups' },
};
const stepNames = Object.keys(steps) as StepName[];
/** A run that takes longer than this is assumed to hang, and is killed. */
const runTimeoutMs = 20 * 60_000;

const { values } = parseArgs({
  options: {
    resume: { type: 'boolean', default: false },
    steps: { type: 'string' },
    smoke: { type: 'boolean', default: false },
  },
});
const selected = values.steps === undefined ? stepNames : choose('step', values.steps, stepNames);
const directory = values.smoke ? join(resultsDirectory, 'smoke') : resultsDirectory;
const savedFile = join(directory, 'figures.json');
const origin = describeOrigin();
// Build the Go client now, so that a failure shows before the first step.
generatorOf('go');
process.stderr.write(`measuring ${JSON.stringify(origin)}\n`);

const isContinued = (values.resume || values.steps !== undefined) && existsSync(savedFile);
let figures = isContinued ? valid(JSON.parse(readFileSync(savedFile, 'utf8')) as Figures) : {};
mkdirSync(directory, { recursive: true });
for (const name of selected.filter((each) => !values.resume || figures[each] === undefined)) {
  try {
    const measurement = await measure(steps[name]);
    figures = { ...figures, [name]: measurement };
    writeFileSync(savedFile, `${JSON.stringify(figures, undefined, 1)}\n`);
    const percent = Math.round(measurement.othersShare * 100);
    process.stderr.write(`step ${name}: ${measurement.durationSeconds} s, ${percent}% of the CPU used by others\n`);
  } catch (error) {
    process.exitCode = 1;
    process.stderr.write(`step ${name} failed: ${(error as Error).message}\n`);
  }
}

const missing = stepNames.filter((name) => valid(figures)[name] === undefined);
if (missing.length === 0) {
  writePages(Object.fromEntries(stepNames.map((name) => [name, figures[name]])), values.smoke ? directory : root);
} else {
  if (missing.some((name) => selected.includes(name))) process.exitCode = 1;
  process.stderr.write(`no results from an idle host for ${missing.join(', ')}; continue with --resume\n`);
}

/** Throws if a program is missing or the code has uncommitted changes. */
function describeOrigin(): Origin {
  const redis = findRedis();
  if (redis === undefined) throw new Error('the benchmarks need redis-server: apt-get install redis-server');
  const versionOf = (kind: Kind): string => programOf(kind).version.split(' ').at(-1)!;
  const versions = {
    kvd: versionOf('kvd'),
    etcd: versionOf('etcd'),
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

async function measure(step: Step): Promise<Measurement> {
  const commands = step.commands.map((command) => (values.smoke ? `${command} ${step.smoke}` : command));
  const [takenAt, startedMs, before] = [new Date().toISOString(), performance.now(), readTicks()];
  const rows: unknown[] = [];
  for (const command of commands) rows.push(...(await run(command)));
  const durationSeconds = Math.round((performance.now() - startedMs) / 1_000);
  return { origin, commands, takenAt, durationSeconds, othersShare: othersShare(before, readTicks()), rows };
}

/** Runs one benchmark and returns the rows of its results file. Rejects if it fails. */
async function run(command: string): Promise<unknown[]> {
  const scratch = mkdtempSync(join(tmpdir(), 'quorate-bench-all-'));
  const [data, output] = [join(scratch, 'data'), join(scratch, 'output')];
  mkdirSync(data);
  const cli = fileURLToPath(new URL('../cli.js', import.meta.url));
  // In its own process group, the benchmark can be killed together with its servers.
  const child = spawn(process.execPath, [cli, ...command.split(' '), '--directory', data, '--output', output], {
    stdio: ['ignore', 'inherit', 'inherit'],
    detached: true,
  });
  const interrupt = (): void => {
    killGroup(child.pid!);
    process.exit(130);
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, interrupt);
  const timer = setTimeout(() => killGroup(child.pid!), runTimeoutMs);
  const [code, signal] = await once(child, 'exit');
  clearTimeout(timer);
  for (const each of signals) process.off(each, interrupt);
  killGroup(child.pid!);
  if (code !== 0) throw new Error(`"npm run bench -- ${command}" exited with ${code ?? signal}; see ${data}`);
  const text = readFileSync(join(output, readdirSync(output)[0]!), 'utf8');
  rmSync(scratch, { recursive: true, force: true });
  return (JSON.parse(text) as { rows: unknown[] }).rows;
}

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch {
    // All of its processes have exited.
  }
}
