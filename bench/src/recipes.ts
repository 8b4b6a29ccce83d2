/**
 * Compares quorate's locks, rate limiter and job queue on three members with ioredis,
 * rate-limiter-flexible and BullMQ on a Redis primary with two replicas. The stores take turns of
 * one second, and the results are medians.
 *
 *   npm run bench -- recipes [--workloads locks,contended-lock,one-lock,one-put,limiter,jobs]
 *     [--turns 3] [--warm-up 4] [--directory DIR] [--output DIR]
 *
 * It needs `redis-server`, which runs with `appendfsync everysec` and with `always`. In neither
 * case does Redis wait for its replicas. `--warm-up` is in seconds per workload. Before the first
 * one, quorate gets three times as much in addition, for the JIT compilers of its members.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { count } from './format.ts';
import { formatRecipes, type RecipesRow, type Store, type Workload, workloads } from './recipes-report.ts';
import { median } from './report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Cluster, findRedis, startMembers, startRedis } from './services/clusters.ts';
import type { Rate } from './services-report.ts';

const { values } = parseArgs({
  options: {
    workloads: { type: 'string', default: workloads.join() },
    turns: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '4' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-recipes') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_930;
const turnMs = 1_000;
const stores: readonly Store[] = ['quorate', 'everysec', 'always'];

const selected = values.workloads.split(',') as Workload[];
const unknown = selected.find((name) => !workloads.includes(name));
if (unknown !== undefined) throw new Error(`unknown workload "${unknown}"; choose from ${workloads.join(', ')}`);
const redis = findRedis();
if (redis === undefined) throw new Error('the recipes benchmark needs redis-server: apt-get install redis-server');

const starting = stores.map(start);
try {
  const clusters = await Promise.all(starting);
  const rows: RecipesRow[] = [];
  for (const workload of selected) rows.push(await measure(workload, clusters));
  const file = writeResults(values.output, { node: process.version, redis: redis.version, rows });
  process.stdout.write(`Redis ${redis.version}\n\n${formatRecipes(rows)}\n\nwritten to ${file}\n`);
} finally {
  await Promise.allSettled(starting.map(async (cluster) => (await cluster).stop()));
}
for (const store of stores) rmSync(join(values.directory, store), { recursive: true });

function start(store: Store, index: number): Promise<Cluster> {
  const [directory, port] = [join(values.directory, store), basePort + 10 * index];
  return store === 'quorate' ? startMembers('kvd', directory, port) : startRedis(directory, port, store);
}

async function measure(workload: Workload, clusters: readonly Cluster[]): Promise<RecipesRow> {
  const loads = stores.map((store, i) => {
    const env = { ...process.env, ...clusters[i]!.env, SERVERS: clusters[i]!.pids.join() };
    const library = store === 'quorate' ? 'quorate' : 'ioredis';
    const child = fork(new URL('./services/turns.js', import.meta.url), [library, workload], { env });
    return { store, child, turns: [] as Rate[] };
  });
  try {
    const warmUpMs = Number(values['warm-up']) * 1_000;
    if (workload === selected[0]) await runTurn(loads[0]!.child, 3 * warmUpMs);
    for (const { child } of loads) await runTurn(child, warmUpMs);
    for (let i = 0; i < Number(values.turns); i++)
      for (const { child, turns } of loads) turns.push(await runTurn(child, turnMs));
  } finally {
    for (const { child } of loads) if (child.connected) child.disconnect();
  }
  const rates = loads.map(({ store, turns }) => {
    const perSecond = median(turns.map((turn) => turn.perSecond));
    const cpuMicros = median(turns.map((turn) => turn.cpuMicros));
    process.stderr.write(`${workload}, ${store}: ${count(perSecond)}/s, ${count(cpuMicros)} µs of CPU each\n`);
    return [store, { perSecond, cpuMicros }];
  });
  return { workload, rates: Object.fromEntries(rates) };
}

function runTurn(child: ChildProcess, durationMs: number): Promise<Rate> {
  return new Promise((resolve, reject) => {
    const exited = (code: number | null): void => reject(new Error(`the load process exited with code ${code}`));
    child.once('exit', exited);
    child.once('message', (rate: Rate) => {
      child.off('exit', exited);
      resolve(rate);
    });
    child.send(durationMs);
  });
}
