/**
 * Measures which functions and blocks of the product run in simulator seeds.
 *
 *   npm run sim:coverage -- [--seeds 300] [--cpu-seconds S] [--first N] [--kind NAME] [--uncovered PATH]
 */
import { randomInt } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { SourceMap } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import { build } from 'rolldown';
import { positiveInteger } from '../mutants/runner.ts';
import { cpuSeconds } from '../support/cpu-time.ts';
import { tuneSimulatorHeap } from '../support/simulator/simulator-heap.ts';
import { executedOffsets, type Unit, unitsOf } from './code-coverage.ts';

/** A unit of the bundle, with its line in the source file. */
interface MeasuredUnit extends Unit {
  readonly line: number;
  readonly hasRun: boolean;
}

const packageNames = ['client', 'recipes', 'server', 'quorate', 'standby'];

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '300' },
    'cpu-seconds': { type: 'string', default: '86400' },
    first: { type: 'string', default: String(randomInt(1, 2 ** 40)) },
    kind: { type: 'string' },
    uncovered: { type: 'string' },
  },
});
const countMax = positiveInteger('seeds', values.seeds);
const cpuSecondsMax = positiveInteger('cpu-seconds', values['cpu-seconds']);
const first = positiveInteger('first', values.first);
const directory = realpathSync(mkdtempSync(join(tmpdir(), 'quorate-coverage-')));
process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
symlinkSync(resolve('node_modules'), join(directory, 'node_modules'), 'junction');
const bundle = join(directory, 'simulator.mjs');

await build({
  input: resolve('packages/sim/src/index.ts'),
  platform: 'node',
  external: /^(?![./\0]|@quorate\/|quorate(?:\/|$))/,
  resolve: { conditionNames: ['kvsource', 'node', 'import'] },
  treeshake: false,
  output: { file: bundle, sourcemap: 'hidden', comments: false, codeSplitting: false, minify: false },
  logLevel: 'silent',
});
let count = 0;
const measured = await measure();
if (values.uncovered !== undefined) printUncovered(resolve(values.uncovered));
console.log(`${count} seeds from ${first}\n\n| package | functions | blocks |\n|---|---|---|`);
for (const name of packageNames) console.log(`| \`${name}\` | ${share(name, 'function')} | ${share(name, 'block')} |`);

/** Runs the seeds, and returns the units of the bundle by source file. */
async function measure(): Promise<Map<string, MeasuredUnit[]>> {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
  const url = pathToFileURL(bundle).href;
  await runSeeds(await import(url));
  const { result } = await session.post('Profiler.takePreciseCoverage');
  const text = readFileSync(bundle, 'utf8');
  const executed = executedOffsets(result.find((script) => script.url === url)!.functions, text.length);
  const sourceMap = new SourceMap(JSON.parse(readFileSync(`${bundle}.map`, 'utf8')));
  const byFile = new Map<string, MeasuredUnit[]>();
  let [line, lineStart] = [0, 0];
  for (const unit of unitsOf(text, 'js')) {
    for (let end = text.indexOf('\n', lineStart); end < unit.start; end = text.indexOf('\n', lineStart))
      [line, lineStart] = [line + 1, end + 1];
    const entry = sourceMap.findEntry(line, unit.start - lineStart);
    if (!('originalSource' in entry)) continue;
    const file = resolve(directory, entry.originalSource);
    if (!byFile.has(file)) byFile.set(file, []);
    byFile.get(file)!.push({ ...unit, line: entry.originalLine + 1, hasRun: executed[unit.start] === 1 });
  }
  return byFile;
}

async function runSeeds({ runSeed, seedKinds }: typeof import('@quorate/sim')): Promise<void> {
  const kind = seedKinds.find((name) => name === values.kind);
  if (kind !== values.kind) throw new Error(`--kind must be one of ${seedKinds.join(', ')}`);
  tuneSimulatorHeap();
  // Crashed members leave rejected promises behind. `npm run sim` is the one that checks them.
  process.on('unhandledRejection', () => {});
  for (; count < countMax && cpuSeconds() < cpuSecondsMax; count++) {
    await runSeed({ seed: first + count, kind }).catch((error: Error) => {
      console.log(error.message.split('\n')[0]);
      process.exitCode = 1;
    });
  }
}

/** Prints the lines of the functions and blocks that never ran, for the files under `path`. */
function printUncovered(path: string): void {
  for (const file of packageNames.flatMap(sourcesOf).filter((one) => one.startsWith(path))) {
    const units = measured.get(file) ?? [];
    const linesOf = (kind: Unit['kind']): string =>
      [...new Set(units.filter((unit) => unit.kind === kind && !unit.hasRun).map(({ line }) => line))].join(' ');
    const name = file.slice(process.cwd().length + 1);
    if (units.some(({ hasRun }) => hasRun)) {
      if (units.some(({ hasRun }) => !hasRun))
        console.log(`${name}: functions at [${linesOf('function')}], blocks at [${linesOf('block')}]`);
    } else if (unitsOf(readFileSync(file, 'utf8'), 'ts').length > 0) console.log(`${name}: never runs`);
  }
}

function share(name: string, kind: Unit['kind']): string {
  const units = sourcesOf(name)
    .flatMap((file): Partial<MeasuredUnit>[] => measured.get(file) ?? unitsOf(readFileSync(file, 'utf8'), 'ts'))
    .filter((unit) => unit.kind === kind);
  const percent = (100 * units.filter(({ hasRun }) => hasRun === true).length) / units.length;
  return `${percent.toFixed(0)}% of ${units.length.toLocaleString('en-US')}`;
}

function sourcesOf(name: string): string[] {
  const source = resolve('packages', name, 'src');
  return readdirSync(source, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !/\.test\.ts$|(?:^|[\\/])testing[\\/]/.test(file))
    .map((file) => join(source, file))
    .sort();
}
