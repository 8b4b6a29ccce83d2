/** The load `open`: the cost of a new process that opens a store of one key, puts, gets and closes. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { megabytes, millis, times } from '../common/format.ts';
import { markdownTable, medians } from '../common/report.ts';
import { root } from '../common/results.ts';
import { loadSqlite } from '../common/sqlite.ts';
import type { OpenStore } from './open-process.ts';
import type { Startup, StartupReport, StartupSettings } from './startup.ts';

interface Program {
  readonly name: string;
  readonly store: OpenStore;
  /** The module that it imports. */
  readonly library: string;
}

export function measureOpen({ checkouts, roundCount, directory }: StartupSettings): StartupReport {
  loadSqlite();
  const programs: Program[] = [
    { name: 'empty program', store: 'none', library: '' },
    { name: '`node:sqlite`', store: 'sqlite', library: 'node:sqlite' },
    { name: 'plain lmdb', store: 'lmdb', library: 'lmdb' },
    ...checkouts.flatMap(programsOf),
  ];
  mkdirSync(directory, { recursive: true });
  const scratch = mkdtempSync(join(directory, 'open-'));
  const runs = programs.map((program, i) => ({
    program,
    dataDir: join(scratch, String(i)),
    startups: [] as Startup[],
  }));
  try {
    // Creates the stores, and fills the page cache.
    for (const { program, dataDir } of runs) run(program, dataDir);
    const order = [...runs];
    for (let round = 0; round < roundCount; round++) {
      for (const { program, dataDir, startups } of order) startups.push(run(program, dataDir));
      // Rotating the order keeps it from favoring one store.
      order.push(order.shift()!);
    }
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
  const rows = runs.map(({ program, startups }) => ({
    ...program,
    ...medians(startups, ['wallMs', 'cpuMs', 'peakBytes'])!,
  }));
  const lmdb = rows.find(({ store }) => store === 'lmdb')!;
  const table = markdownTable(
    ['open, put, get and close', 'time (ms)', 'CPU time (ms)', 'peak RSS (MB)'],
    rows.map(({ name, wallMs, cpuMs, peakBytes }) => [
      name,
      `${millis(wallMs)} (${times(wallMs / lmdb.wallMs)})`,
      `${millis(cpuMs)} (${times(cpuMs / lmdb.cpuMs)})`,
      `${megabytes(peakBytes)} (${times(peakBytes / lmdb.peakBytes)})`,
    ]),
  );
  return { rows, table };
}

function programsOf(checkout: string): Program[] {
  const name = checkout === root ? 'quorate' : 'baseline';
  const library = pathToFileURL(join(checkout, 'dist', 'quorate.js')).href;
  return [
    { name, store: 'default', library },
    { name: `${name} with \`shared\` and \`thread\``, store: 'thread', library },
  ];
}

function run({ store, library }: Program, dataDir: string): Startup {
  mkdirSync(dataDir, { recursive: true });
  const args = ['--no-warnings', join(import.meta.dirname, 'open-process.js'), store, dataDir, library];
  // Applications run without a compile cache by default.
  const { NODE_COMPILE_CACHE, ...env } = process.env;
  const startMs = performance.now();
  const output = execFileSync(process.execPath, args, { env, encoding: 'utf8', timeout: 60_000 });
  return { wallMs: performance.now() - startMs, ...(JSON.parse(output) as Omit<Startup, 'wallMs'>) };
}
