/** `npm run bench`: runs the benchmark that the first argument names, or `load` by default. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

interface Benchmark {
  readonly summary: string;
  /** Path of the module, without an extension. Defaults to `main` in the benchmark's folder. */
  readonly module?: string;
}

const benchmarks = new Map<string, Benchmark>([
  ['load', { summary: 'throughput and latency of puts, reads and transactions (default)' }],
  ['callers', { summary: 'puts, gets, locks and jobs from Node.js, compared with etcd and Redis' }],
  ['sweep', { summary: 'embedded calls, recipes, kvctl and the gateway, compared with SQLite, Redis and etcd' }],
  ['go-client', { summary: "puts, gets, transactions and watches from etcd's Go client, compared with etcd" }],
  ['reads', { summary: 'reads of three embedded replicas, compared with Redis, and the cost of local reads' }],
  ['busy', { summary: 'latency inside busy applications, with and without `thread`, compared with Redis' }],
  ['memory', { summary: 'memory, disk space and startup time with many keys, watches and leases' }],
  ['space', { summary: 'bytes per value in the store, by value size, compared with etcd' }],
  ['steady-memory', { summary: 'RSS under a light load, or wakeups when idle: embedded, with `thread`, and as kvd' }],
  [
    'startup',
    { summary: 'startup without a saved index, or opening a small store compared with lmdb and node:sqlite' },
  ],
  ['queue-workers', { summary: 'throughput and cost of a job as a queue gets more workers, compared with BullMQ' }],
  ['pubsub', { summary: 'throughput and latency of pub/sub, compared with Redis' }],
  ['operation-growth', { summary: 'CPU time and memory of each operation and recipe at sizes n and 10n' }],
  ['pauses', { summary: "put latency during compaction, defragmentation, backups and a follower's catch-up" }],
  ['restarts', { summary: 'write outage and recovery time when a member is killed' }],
  ['takeovers', { summary: 'outage, failed calls and lost locks when the owner of a large shared directory exits' }],
  ['compare', { summary: 'kvd of this checkout, compared with another build' }],
  ['profile', { summary: 'CPU profile of the main thread, by package' }],
  ['all', { summary: 'measures every published figure, and writes the tables in the documentation' }],
  ['page', { summary: 'regenerates those tables from the saved results', module: 'all/write-page' }],
]);

const shortcuts = new Map([['idle', 'steady-memory --idle --warm-up 90 --seconds 30 --only node,embedded,thread']]);

const expansion = shortcuts.get(process.argv[2] ?? '');
if (expansion !== undefined) process.argv.splice(2, 1, ...expansion.split(' '));
const [first] = process.argv.slice(2);
const hasName = first !== undefined && !first.startsWith('-');
const name = hasName ? first : 'load';
const benchmark = benchmarks.get(name);
const moduleName = benchmark?.module ?? `${name}/main`;

if (benchmark === undefined) {
  process.stderr.write(`unknown benchmark "${name}"\n\n${overview()}`);
  process.exitCode = 2;
} else if (process.argv.includes('--help') || process.argv.includes('-h')) {
  process.stdout.write(hasName ? headerComment(moduleName) : overview());
} else {
  // Each benchmark is a program that parses process.argv when it is imported.
  const url = new URL(`./${moduleName}.js`, import.meta.url);
  process.argv.splice(1, hasName ? 2 : 1, fileURLToPath(url));
  await import(url.href);
}

function overview(): string {
  const lines = [...benchmarks].map(([each, { summary }]) => `  ${each.padEnd(18)}${summary}\n`);
  for (const [each, command] of shortcuts) lines.push(`  ${each.padEnd(18)}short for "${command}"\n`);
  return `Usage: npm run bench -- [<name>] [options]

${lines.join('')}
Run "npm run bench -- <name> --help" for the options of a benchmark.
`;
}

/** Returns the header comment of a benchmark's source file, which doubles as its help text. */
function headerComment(module: string): string {
  const source = readFileSync(new URL(`../../src/${module}.ts`, import.meta.url), 'utf8');
  return source.slice('/**\n'.length, source.indexOf(' */')).replaceAll(/^ \* ?/gm, '');
}
