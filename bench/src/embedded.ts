/**
 * Compares one member embedded in a Node.js process with one etcd member accessed through the
 * `etcd3` client. The two alternate, and results are medians over the rounds.
 *
 *   npm run bench -- embedded [--operations put,get] [--callers 1,100,1000] [--seconds 4] [--rounds 3]
 *     [--only embedded] [--plain]
 *
 * Both Node.js processes use the tuning from docs/embedding.md unless `--plain` is given.
 */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs, promisify } from 'node:util';
import type { EmbeddedResult, EmbeddedTask } from './embedded-load.ts';
import { medians } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { findEtcd, startServer } from './servers.ts';
import { warmUpMs } from './side-by-side.ts';

const here = dirname(fileURLToPath(import.meta.url));

const { values } = parseArgs({
  options: {
    operations: { type: 'string', default: 'put,get' },
    callers: { type: 'string', default: '1,100,1000' },
    seconds: { type: 'string', default: '4' },
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
    plain: { type: 'boolean', default: false },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-embedded') },
    output: { type: 'string', default: resultsDirectory },
  },
});

/** Node.js flags that docs/embedding.md recommends for write-heavy processes. */
const heapFlags = ['--max-semi-space-size=64', '--heap-growing-percent=400'];
const hugePages = { GLIBC_TUNABLES: 'glibc.malloc.hugetlb=1' };

export type Setup = 'etcd with etcd3' | 'embedded';
type Load = Pick<EmbeddedTask, 'operation' | 'callers'>;

async function generate(subject: EmbeddedTask['subject'], load: Load): Promise<EmbeddedResult> {
  const task: EmbeddedTask = { ...load, subject, warmUpMs, durationMs: Number(values.seconds) * 1_000 };
  const flags = values.plain ? [] : heapFlags;
  const env = values.plain ? process.env : { ...process.env, ...hugePages };
  const program = [...flags, join(here, 'embedded-load.js'), JSON.stringify(task)];
  const { stdout } = await promisify(execFile)(process.execPath, program, { env });
  return JSON.parse(stdout) as EmbeddedResult;
}

async function measure(rival: Setup, load: Load): Promise<EmbeddedResult> {
  const directory = join(values.directory, rival === 'embedded' ? 'embedded' : 'etcd');
  rmSync(directory, { recursive: true, force: true });
  if (rival === 'embedded') return generate({ dataDir: directory }, load);
  const server = await startServer('etcd', 1, directory, 24_790);
  try {
    return await generate({ endpoint: server.endpoints[0]!, client: 'etcd3' }, load);
  } finally {
    await server.stop();
  }
}

/** Median results of one setup for one workload. */
export interface EmbeddedRow extends Load, EmbeddedResult {
  readonly rival: Setup;
}

function rowOf(load: Load, rival: Setup, results: readonly EmbeddedResult[]): EmbeddedRow {
  return { ...load, rival, ...medians(results, ['perSecond', 'p50Ms', 'p99Ms', 'cpuMicrosPerOperation'])! };
}

function print(row: EmbeddedRow, base: EmbeddedRow): void {
  const times = `${row.p50Ms.toFixed(2)} ms | ${row.p99Ms.toFixed(2)} ms | ${row.cpuMicrosPerOperation.toFixed(1)}`;
  const ratio = (row.perSecond / base.perSecond).toFixed(2);
  process.stdout.write(
    `| ${row.operation} | ${row.callers} | ${row.rival} | ${row.perSecond.toFixed(0)} | ${times} | ${ratio}× |\n`,
  );
}

async function main(): Promise<void> {
  const setups: Setup[] =
    values.only === 'embedded' || findEtcd() === undefined ? ['embedded'] : ['etcd with etcd3', 'embedded'];
  process.stdout.write(
    '| operation | callers | setup | requests/s | p50 | p99 | process CPU (µs) | ratio |\n| - | - | - | - | - | - | - | - |\n',
  );
  const rows: EmbeddedRow[] = [];
  for (const operation of values.operations.split(',') as Load['operation'][]) {
    for (const callers of values.callers.split(',').map(Number)) {
      const load = { operation, callers };
      const results = new Map<Setup, EmbeddedResult[]>(setups.map((rival) => [rival, []]));
      for (let round = 0; round < Number(values.rounds); round++) {
        for (const rival of setups) results.get(rival)!.push(await measure(rival, load));
      }
      const own = setups.map((rival) => rowOf(load, rival, results.get(rival)!));
      for (const row of own) print(row, own[0]!);
      rows.push(...own);
    }
  }
  process.stdout.write(`\nwritten to ${writeResults(values.output, { rows })}\n`);
}

await main();
