/**
 * Every benchmark in order, into one file:
 *
 *   npm run bench -- all [--quick] [--steps load,pauses] [--output bench/results/figures.json]
 *
 * 35 minutes, in which nothing else may run; `--quick`, which is for trying it out, a little less.
 * Steps that are not named keep what the file holds of them. A step that fails is said so, and the
 * others are run. `npm run bench -- page` makes the page of it.
 */
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { cpus, release, tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import type { Figures } from './figures.ts';
import { missingForLan } from './lan.ts';
import { missingForGo } from './load/go-generator.ts';
import { othersShare, readTicks } from './machine-use.ts';
import type { Row } from './report.ts';
import { resultsDirectory } from './results.ts';
import { findRedis } from './services/clusters.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    steps: { type: 'string' },
    output: { type: 'string', default: join(resultsDirectory, 'figures.json') },
  },
});
const { quick } = values;

/** Results that the benchmark programs write, as far as this program reads them. */
interface Findings {
  readonly versions?: Figures['versions'];
  readonly rows?: readonly unknown[];
  readonly samples?: readonly unknown[];
}

interface Step {
  readonly name: string;
  /** Names a requirement that this machine lacks; undefined when there is none. */
  readonly missing?: () => string | undefined;
  /** Programs of this directory and their arguments, one after the other. */
  readonly runs: readonly (readonly [program: string, ...args: string[]])[];
  /** Picks the figures for the report from the results of {@link runs}. */
  take(findings: readonly Findings[]): Partial<Figures>;
}

const loadTimes = ['--rounds', '1', '--seconds', '2'];
/** A disk that takes large values is quick in one second and slow in the next. */
const large = ['--callers', '100', '--rounds', '1', '--seconds', '4'];
const coldTimes = ['--cold', '--rounds', '1', '--seconds', '6'];
const growing = ['--operations', 'put', '--callers', '100', ...loadTimes];
const rowsOf = (findings: readonly Findings[]): never[] => findings.flatMap(({ rows }) => rows ?? []) as never[];

const steps: readonly Step[] = [
  {
    name: 'load',
    runs: [
      ['main', '--members', '1,3', '--operations', 'put,range,txn-mixed', '--callers', '1,100,1000', ...loadTimes],
      ['main', '--members', '3', '--operations', 'put', '--over', 'all', '--callers', '100,1000', ...loadTimes],
      ['main', '--members', '1', '--values', '64', ...growing],
      ['main', '--members', '1,3', '--operations', 'put', '--values', '4096,16384,61440', ...large],
      ['main', '--members', '1', '--operations', 'range', '--values', '16384', ...large],
      ['main', '--members', '1', '--watchers', '1000,10000', ...growing],
      ['main', '--members', '5', ...growing],
    ],
    take: (findings) => ({ versions: findings[0]!.versions ?? {}, load: rowsOf(findings) satisfies Row[] }),
  },
  {
    name: 'cores',
    runs: [['cores', '--rounds', '1']],
    take: ([cores]) => ({ cores: cores as unknown as NonNullable<Figures['cores']> }),
  },
  {
    name: 'watchers',
    runs: [['scale', 'watches=1000,10000', 'leases=', 'rounds=1', `writes=${quick ? 50 : 200}`]],
    take: (findings) => ({ fanOut: rowsOf(findings) }),
  },
  {
    name: 'embedded',
    runs: [['embedded', ...loadTimes]],
    take: (findings) => ({ embedded: rowsOf(findings) }),
  },
  {
    name: 'pauses',
    runs: [['pauses', '--rounds', '1']],
    take: (findings) => ({ pauses: rowsOf(findings) }),
  },
  {
    name: 'memory',
    runs: [['memory', '--starts', '1', ...(quick ? ['--keys', '100000'] : [])]],
    take: ([memory]) => ({ memory: memory as NonNullable<Figures['memory']> }),
  },
  {
    name: 'growth',
    runs: [['growth', '--rounds', '1', ...(quick ? ['--sizes', '10000,100000'] : [])]],
    take: ([growth]) => ({ growth: growth!.samples as NonNullable<Figures['growth']> }),
  },
  {
    name: 'tls',
    runs: [['main', '--tls', '--callers', '100,1000', ...loadTimes]],
    take: (findings) => ({ tls: rowsOf(findings) }),
  },
  {
    name: 'kubernetes',
    runs: [['main', '--operations', 'kubernetes', '--values', '6144', '--watchers', '200', ...large]],
    take: (findings) => ({ kubernetes: rowsOf(findings) }),
  },
  {
    name: 'network',
    missing: missingForLan,
    runs: [['network', '--rounds', '1']],
    take: (findings) => ({ network: rowsOf(findings) }),
  },
  {
    name: 'cold',
    runs: [['main', '--cold', '--callers', '100', '--rounds', '1', '--seconds', '5']],
    take: (findings) => ({ cold: rowsOf(findings) }),
  },
  {
    name: 'go-client',
    missing: missingForGo,
    runs: [['main', '--client', 'go', '--operations', 'put,range,txn-mixed', '--callers', '100,1000', ...coldTimes]],
    take: (findings) => ({ goClient: rowsOf(findings) }),
  },
  {
    name: 'clients',
    runs: [['node-clients', '--rounds', '3']],
    take: (findings) => ({ clients: rowsOf(findings) }),
  },
  {
    name: 'restarts',
    runs: [['restarts']],
    take: (findings) => ({ restarts: rowsOf(findings) }),
  },
  {
    name: 'services',
    missing: () => (findRedis() === undefined ? 'redis-server: apt-get install redis-server' : undefined),
    runs: [['services', '--rounds', '3']],
    take: ([services]) => ({ services: services as unknown as NonNullable<Figures['services']> }),
  },
];

/** Runs a program of this directory and returns what it wrote. Rejects when it fails. */
async function run([program, ...args]: Step['runs'][number]): Promise<Findings> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-bench-all-'));
  const file = join(dirname(fileURLToPath(import.meta.url)), `${program}.js`);
  const output = program === 'scale' ? [`output=${directory}`] : ['--output', directory];
  try {
    const child = spawn(process.execPath, [file, ...args, ...output], { stdio: ['ignore', 'inherit', 'inherit'] });
    const code = await new Promise<number | null>((resolve, reject) => {
      child.once('error', reject);
      child.once('close', resolve);
    });
    if (code !== 0) throw new Error(`${program} ended with ${code}`);
    return JSON.parse(readFileSync(join(directory, readdirSync(directory)[0]!), 'utf8')) as Findings;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function begun(): Figures {
  const machine = {
    cpu: cpus()[0]!.model,
    cores: cpus().length,
    memoryBytes: totalmem(),
    kernel: release(),
    node: process.version,
    othersShare: 0,
  };
  const head = { takenAt: new Date().toISOString(), quick, machine };
  const nothing = { versions: {}, load: [], fanOut: [], embedded: [], pauses: [] };
  if (values.steps === undefined || !existsSync(values.output)) return { ...nothing, ...head };
  const kept = JSON.parse(readFileSync(values.output, 'utf8')) as Figures;
  return { ...kept, ...head, machine: { ...machine, othersShare: kept.machine.othersShare } };
}

let figures = begun();
const failed: string[] = [];
mkdirSync(dirname(values.output), { recursive: true });
for (const step of steps.filter(({ name }) => values.steps?.split(',').includes(name) ?? true)) {
  const missing = step.missing?.();
  if (missing !== undefined) {
    process.stderr.write(`${step.name}: not measured, it needs ${missing}\n`);
    continue;
  }
  const startedMs = performance.now();
  const before = readTicks();
  try {
    const findings: Findings[] = [];
    for (const one of step.runs) findings.push(await run(one));
    const share = Math.max(figures.machine.othersShare, othersShare(before, readTicks()));
    figures = { ...figures, ...step.take(findings), machine: { ...figures.machine, othersShare: share } };
    // After every step: what was found is not lost when a later one, or the machine, fails.
    writeFileSync(values.output, `${JSON.stringify(figures, undefined, 1)}\n`);
  } catch (error) {
    failed.push(step.name);
    process.stderr.write(`${step.name} failed: ${(error as Error).message}\n`);
  }
  process.stderr.write(`${step.name}: ${((performance.now() - startedMs) / 60_000).toFixed(1)} min\n`);
}
process.stdout.write(`written to ${values.output}\n`);
if (failed.length > 0) process.exit(1);
