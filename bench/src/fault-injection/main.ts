/**
 * Repeats the randomized safety tests with new seeds for the given time.
 *
 *   npm run fault-injection -- [--minutes 60] [--seed <number>] [--only <part of a name>] [--write]
 *
 * Each run's output is saved in bench/results/fault-injection, and failures are printed with the
 * command that reproduces them. `--write` regenerates docs/fault-injection.md.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { currentCommit, describeHardware, resultsDirectory } from '../results.ts';
import { root } from '../servers.ts';
import { resultsPage } from './page.ts';
import { addTallies, type FaultInjectionRun, type ScenarioResult } from './results.ts';
import { type Scenario, scenarios } from './scenarios.ts';

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '60' },
    seed: { type: 'string', default: String(Math.floor(Date.now() / 1_000) % 1_000_000_000) },
    only: { type: 'string', default: '' },
    write: { type: 'boolean', default: false },
  },
});
/** Number of seeds reserved for each test run. */
const seedsPerRun = 1_000;
const logs = join(resultsDirectory, 'fault-injection');
const commit = currentCommit();
const firstSeed = Number(values.seed);
const startMs = Date.now();
const endMs = startMs + Number(values.minutes) * 60_000;

const chosen = scenarios.filter(({ name }) => name.includes(values.only));
if (chosen.length === 0) throw new Error(`no scenario matches "${values.only}"`);
const results = new Map(chosen.map((scenario) => [scenario, emptyResult(scenario)]));
mkdirSync(logs, { recursive: true });
for (let run = 0; run < chosen.length || Date.now() < endMs; run++) {
  const due = [...results].filter(([scenario, { runs }]) => runs === 0 || scenario.settings !== undefined);
  if (due.length === 0) break;
  const [scenario, result] = due.reduce((least, one) => (one[1].seconds < least[1].seconds ? one : least));
  await repeat(scenario, result, firstSeed + run * seedsPerRun);
}
const failed = [...results.values()].flatMap(({ failures }) => failures);
if (values.write) write();
process.stdout.write(`${failed.length === 0 ? 'no test failed' : `failed:\n${failed.join('\n')}`}\n`);
process.exitCode = failed.length === 0 ? 0 : 1;

async function repeat(scenario: Scenario, result: ScenarioResult, seed: number): Promise<void> {
  const settings = Object.entries(scenario.settings?.(seed) ?? {}).map(([name, value]) => `${name}=${value}`);
  const sinceMs = Date.now();
  const { code, output } = await outputOf(scenario.command, settings);
  result.runs++;
  result.seconds += (Date.now() - sinceMs) / 1_000;
  addTallies(result, output);
  const log = join(logs, `${scenario.name.replaceAll(/[^a-z]+/gi, '-')}-${seed}.log`);
  writeFileSync(log, output);
  if (code !== 0) result.failures.push([...settings, ...scenario.command].join(' '));
  process.stdout.write(`${scenario.name}, seed ${seed}: ${code === 0 ? 'passed' : `FAILED, see ${log}`}\n`);
}

function outputOf(
  [program, ...args]: readonly string[],
  settings: readonly string[],
): Promise<{ code: number; output: string }> {
  const env = { ...process.env, ...Object.fromEntries(settings.map((one) => one.split('='))), NO_COLOR: '1' };
  const child = spawn(program!, args, { cwd: root, env, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8');
    stream.on('data', (text: string) => {
      output += text;
    });
  }
  return new Promise((resolve) => child.on('close', (code) => resolve({ code: code ?? 1, output })));
}

function emptyResult({ name, detects }: Scenario): ScenarioResult {
  return { name, detects, runs: 0, failures: [], counts: {}, times: {}, seconds: 0 };
}

function write(): void {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
  const run: FaultInjectionRun = {
    day: new Date(startMs).toISOString().slice(0, 10),
    machine: `${describeHardware()}, Node.js ${process.version}`,
    version,
    commit,
    seed: firstSeed,
    minutes: (Date.now() - startMs) / 60_000,
    scenarios: [...results.values()],
  };
  writeFileSync(join(root, 'docs', 'fault-injection.md'), resultsPage(run));
}
