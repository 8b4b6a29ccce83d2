/**
 * Measures what one Node.js process gets from each store: puts, gets, locks, a rate limiter and a
 * job queue, with an embedded member, quorate/client, etcd3 and ioredis. The stores alternate in
 * turns of one second, and the results are medians.
 *
 *   npm run bench -- callers [--stores embedded-1,embedded-3,client,etcd,redis]
 *     [--workloads put-1,get-1,put-100,get-100,lock-1,lock-100,contended-lock,limiter,jobs,large-put]
 *     [--turns 3] [--warm-up 1.5] [--directory DIR] [--output DIR]
 *
 * It needs etcd and `redis-server`. `--warm-up` is in seconds per workload. Before the first one,
 * quorate gets six times as much in addition, for the JIT compilers of its members.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { count } from '../common/format.ts';
import { killAll, memoryOf } from '../common/processes.ts';
import type { Rate } from '../common/rate.ts';
import { medians } from '../common/report.ts';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { Cluster } from '../servers/cluster.ts';
import { findRedis, startReplicatedRedis } from '../servers/redis.ts';
import type { Turn } from './caller-process.ts';
import { type CallersRow, formatCallers, type Store, stores, type Workload, workloads } from './report.ts';

/** The servers of a store. */
interface Servers {
  /** Environment variables that tell the calling process how to connect. */
  readonly env: NodeJS.ProcessEnv;
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

/** A store and the process that calls it. */
interface Setup {
  readonly store: Store;
  readonly child: ChildProcess;
  /** The processes that hold the data. */
  readonly serverPids: readonly number[];
}

const { values } = parseArgs({
  options: {
    stores: { type: 'string', default: stores.join() },
    workloads: { type: 'string', default: Object.keys(workloads).join() },
    turns: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '1.5' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-callers') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_900;
const turnMs = 1_000;
const turnCount = Number(values.turns);
const warmUpMs = Number(values['warm-up']) * 1_000;

const selectedStores = choose('store', values.stores, stores);
const selectedWorkloads = choose('workload', values.workloads, Object.keys(workloads) as Workload[]);
if (selectedStores.includes('redis') && findRedis() === undefined)
  throw new Error('the callers benchmark needs redis-server: apt-get install redis-server');

const starting = selectedStores.map(startStore);
const setups: Setup[] = [];
const rows: CallersRow[] = [];
try {
  for (const [i, cluster] of (await Promise.all(starting)).entries())
    setups.push(startCaller(selectedStores[i]!, cluster));
  for (const { store, child } of setups) {
    const isQuorate = store !== 'etcd' && store !== 'redis';
    await runTurn(child, { workload: 'put-100', durationMs: (isQuorate ? 6 : 1) * warmUpMs });
  }
  for (const workload of selectedWorkloads) rows.push(await measure(workload));
} finally {
  await killAll(setups.map(({ child }) => child));
  await Promise.allSettled(starting.map(async (cluster) => (await cluster).stop()));
}
for (const store of selectedStores) rmSync(join(values.directory, store), { recursive: true });
process.stdout.write(`${formatCallers(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

async function startStore(store: Store): Promise<Servers> {
  const [directory, port] = [join(values.directory, store), basePort + 10 * stores.indexOf(store)];
  if (store === 'redis') {
    const redis = await startReplicatedRedis(directory, port);
    return { ...redis, env: { PORTS: redis.ports.join() } };
  }
  if (store === 'embedded-1') {
    rmSync(directory, { recursive: true, force: true });
    return { env: { MEMBER: JSON.stringify({ dataDir: directory }) }, pids: [], stop: async () => {} };
  }
  const cluster = await Cluster.start({ kind: store === 'etcd' ? 'etcd' : 'kvd', size: 3, directory, port });
  const { members } = cluster;
  const stop = (): Promise<void> => cluster.stop();
  if (store !== 'embedded-3')
    return { env: { PORTS: members.map(({ port }) => port).join() }, pids: cluster.pids, stop };

  // The calling process takes over the third member.
  const third = members[2]!;
  await third.kill();
  const peerUrls = Object.fromEntries(members.map(({ name, peerUrl }) => [name, peerUrl]));
  const options = { name: third.name, dataDir: third.dataDir, cluster: { members: peerUrls } };
  return { env: { MEMBER: JSON.stringify(options) }, pids: cluster.pids.filter((pid) => pid !== third.pid), stop };
}

function startCaller(store: Store, { env, pids }: Servers): Setup {
  const library = store === 'redis' ? 'ioredis' : store === 'etcd' ? 'etcd3' : 'quorate';
  const options = { env: { ...process.env, ...env } };
  const child = fork(new URL('./caller-process.js', import.meta.url), [library, ...pids.map(String)], options);
  return { store, child, serverPids: store.startsWith('embedded') ? [child.pid!] : pids };
}

async function measure(workload: Workload): Promise<CallersRow> {
  const running = setups.filter(({ store }) => store !== 'etcd' || workloads[workload].runsOnEtcd);
  const turns = new Map(running.map((setup) => [setup, [] as Rate[]]));
  // Large values keep the disk busy after a turn has ended, which would slow down the next store.
  for (const group of workload === 'large-put' ? running.map((setup) => [setup]) : [running]) {
    const order = [...group];
    for (const { child } of order) await runTurn(child, { workload, durationMs: warmUpMs });
    for (let i = 0; i < turnCount; i++) {
      for (const setup of order) turns.get(setup)!.push(await runTurn(setup.child, { workload, durationMs: turnMs }));
      order.reverse();
    }
  }
  const results = [...turns].map(([{ store, serverPids }, rates]) => {
    const rate = medians(rates, ['perSecond', 'p50Ms', 'p99Ms', 'cpuMicros'])!;
    process.stderr.write(
      `${workload}, ${store}: ${count(rate.perSecond)}/s, ${count(rate.cpuMicros)} µs of CPU each\n`,
    );
    return [store, { ...rate, residentBytes: Math.max(...serverPids.map((pid) => memoryOf(pid).resident)) }];
  });
  return { workload, results: Object.fromEntries(results) };
}

function runTurn(child: ChildProcess, turn: Turn): Promise<Rate> {
  return new Promise((resolve, reject) => {
    const exited = (code: number | null): void => reject(new Error(`a calling process exited with code ${code}`));
    child.once('exit', exited);
    child.once('message', (rate: Rate) => {
      child.off('exit', exited);
      resolve(rate);
    });
    child.send(turn);
  });
}
