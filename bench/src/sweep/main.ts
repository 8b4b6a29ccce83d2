/**
 * Times the calls and commands that users make, each beside the peer that they would otherwise choose, and
 * prints the ratios, worst first. Above 1×, quorate is faster. All rows take about five minutes.
 *
 *   npm run bench -- sweep [PATTERN] [--setups owner,second] [--baseline DIR] [--list] [--published]
 *     [--keys 100000] [--values 256] [--rounds 3] [--runs 1] [--seconds 0.15] [--warm-up 0.5]
 *     [--directory DIR] [--output DIR]
 *
 * PATTERN is a regular expression for "SUITE: ROW", such as putAll or '^recipes: queue'. --list prints
 * the selected rows without running them, and --published selects those of the documentation's tables.
 *
 *   suite           peer     default setups          other setups
 *   embedded        sqlite   owner, thread, second   unshared, cluster, tuned-sqlite, lmdb
 *   maintenance     sqlite   owner
 *   collection      sqlite   owner, second           thread
 *   recipes         redis    owner, second           thread, synced-redis
 *   kvctl, gateway  etcd     kvd
 *
 * The owner is the process that opened a shared directory first, and `second` is any other process.
 * `cluster` is a one-member cluster, whose writes have request IDs. Tuned SQLite has an exclusive lock and
 * a memory map. Redis syncs once per second, and `synced-redis` syncs every write, like all other stores.
 * The peers need Node.js 22.13 or later, `redis-server`, and etcd with etcdctl and etcdutl.
 *
 * --baseline adds another built checkout to every round, and skips the rows that it lacks. --runs repeats
 * the sweep with new processes. From six runs, the ratio to the baseline has a confidence interval.
 * --seconds is the length of a turn, and --warm-up is in seconds per setup and row. The CPU ratio counts
 * all processes of a setup. On a busy host, only that ratio is meaningful.
 *
 * Each setup is suspended between its turns, so an owner may warn that it blocked its event loop.
 */
import { existsSync, mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { currentCommit, describeHardware, resultsDirectory, writeResults } from '../common/results.ts';
import { loadSqlite } from '../common/sqlite.ts';
import { findEtcd } from '../servers/programs.ts';
import { findRedis } from '../servers/redis.ts';
import { keyCountMin } from './data.ts';
import { measure, type Settings } from './measure.ts';
import { type Job, plan, type Selection } from './plan.ts';
import { publishedSelections, smallKeyCount } from './published.ts';
import { formatProgress, formatSweep, type SweepRow } from './report.ts';
import { ownSetups, peerSetups } from './suite.ts';
import { suites } from './suites/index.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    setups: { type: 'string' },
    baseline: { type: 'string' },
    list: { type: 'boolean', default: false },
    published: { type: 'boolean', default: false },
    keys: { type: 'string' },
    values: { type: 'string', default: '256' },
    rounds: { type: 'string', default: '3' },
    runs: { type: 'string', default: '1' },
    seconds: { type: 'string', default: '0.15' },
    'warm-up': { type: 'string', default: '0.5' },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
  },
});
const runCount = positiveInteger('--runs', values.runs);
const settings: Settings = {
  baseline: values.baseline === undefined ? undefined : builtCheckout(values.baseline),
  valueBytes: positiveInteger('--values', values.values),
  roundCount: positiveInteger('--rounds', values.rounds),
  turnMs: millisOf('--seconds', values.seconds),
  warmUpMs: millisOf('--warm-up', values['warm-up']),
  directory: values.directory,
};
const jobs = selectJobs();
if (values.list) {
  for (const { suite, rowNames } of jobs) for (const name of rowNames) process.stdout.write(`${suite.name}: ${name}\n`);
} else {
  checkPeers();
  await sweep();
}

function builtCheckout(path: string): string {
  if (existsSync(join(path, 'dist', 'quorate.js'))) return resolve(path);
  throw new Error(`${path} is not a built checkout; run "npm run setup" there`);
}

function selectJobs(): Job[] {
  if (positionals.length > 1) throw new Error('expected one pattern; quote it if it contains spaces');
  const pattern = new RegExp(positionals[0] ?? '');
  const keyCount = values.keys === undefined ? undefined : positiveInteger('--keys', values.keys);
  if (keyCount !== undefined && keyCount < keyCountMin) throw new Error(`--keys must be at least ${keyCountMin}`);
  const chosen =
    values.setups === undefined ? undefined : choose('setup', values.setups, [...ownSetups, ...peerSetups]);
  const presets: readonly Selection[] = values.published
    ? publishedSelections
    : [{ keyCount: smallKeyCount, includes: () => true }];
  const selected = presets.flatMap((preset) =>
    plan(suites, {
      keyCount: keyCount ?? preset.keyCount,
      setups: chosen ?? preset.setups,
      includes: (title) => preset.includes(title) && pattern.test(title),
    }),
  );
  if (selected.length === 0) throw new Error('no row matches the pattern and the setups; --list prints all rows');
  return selected;
}

/** Reports a missing peer before the first row. */
function checkPeers(): void {
  const peers = new Set(jobs.map(({ suite }) => suite.peer));
  if (peers.has('sqlite')) loadSqlite();
  if (peers.has('redis') && !findRedis())
    throw new Error('the recipes need redis-server: apt-get install redis-server');
  if (peers.has('etcd') && !findEtcd())
    throw new Error('kvctl and the gateway need etcd on the PATH or in QUORATE_ETCD');
}

async function sweep(): Promise<void> {
  // The default handlers would skip the exit handlers that kill the suspended processes.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => process.exit(130));
  mkdirSync(settings.directory, { recursive: true });
  const rows: SweepRow[] = [];
  for (let run = 0; run < runCount; run++) for (const job of jobs) await runJob(job, rows);
  const file = writeResults(values.output, { commit: currentCommit(), hardware: describeHardware(), values, rows });
  process.stdout.write(`${formatSweep(rows)}\n\nwritten to ${file}\n`);
}

/** A failure ends its suite and fails the sweep, but the other suites still run. */
async function runJob(job: Job, rows: SweepRow[]): Promise<void> {
  try {
    for await (const row of measure(job, settings)) {
      rows.push(row);
      process.stderr.write(`${formatProgress(row)}\n`);
    }
  } catch (error) {
    process.exitCode = 1;
    process.stderr.write(`${job.suite.name}: ${(error as Error).message}\n`);
  }
}
