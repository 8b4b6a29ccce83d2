/**
 * Compares a session store and live settings written with ioredis, etcd3 and quorate: lines of
 * code, installed size, throughput, and what callers observe when the store's leader is killed.
 *
 *   npm run bench -- services [--rounds 3] [--only etcd3,quorate] [--speed sessions]
 *
 * It needs `redis-server` and etcd. Each library runs against three local replicas of its store.
 * `--speed=` skips the throughput measurements, which are meaningless on a busy host.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { realpathSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { othersShare as othersShareOf, readTicks } from './host-load.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { findEtcd, programOf } from './servers.ts';
import { type Cluster, findRedis, startEmbedded, startMembers, startRedis } from './services/clusters.ts';
import { type Installation, installationOf, linesOf } from './services/sizes.ts';
import { type Failover, formatServices, type Measured, type Rate, type ServicesRow } from './services-report.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    only: { type: 'string' },
    speed: { type: 'string', default: 'sessions,settings' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-services') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_900;
const services = ['sessions', 'settings'] as const;

interface Setup {
  readonly library: string;
  /** Name of the directory with the library's services, and of its npm package. */
  readonly folder: 'ioredis' | 'etcd3' | 'quorate';
  readonly store: string;
  /** Path of the server binary, if the package does not include the server. */
  readonly server?: string | undefined;
  start(directory: string, port: number): Promise<Cluster>;
}

function setups(): Setup[] {
  const redis = findRedis();
  const etcd = findEtcd();
  if (redis === undefined || etcd === undefined)
    throw new Error('the services benchmark needs redis-server and etcd: apt-get install redis-server etcd-server');
  const etcdName = programOf('etcd').version.replace(' Version:', '');
  return [
    { library: 'ioredis', folder: 'ioredis', store: `Redis ${redis.version}`, server: redis.path, start: startRedis },
    {
      library: 'etcd3',
      folder: 'etcd3',
      store: etcdName,
      server: etcd,
      start: (directory, port) => startMembers('etcd', directory, port),
    },
    {
      library: 'quorate/client',
      folder: 'quorate',
      store: 'kvd',
      start: (directory, port) => startMembers('kvd', directory, port),
    },
    { library: 'quorate', folder: 'quorate', store: 'embedded member', start: startEmbedded },
  ];
}

const load = join(dirname(fileURLToPath(import.meta.url)), 'services', 'load.js');

/** Runs one measurement in a child process, and kills the leader when the child requests it. */
async function measure<Result>(folder: string, measurement: string, cluster: Cluster): Promise<Result> {
  const child = fork(load, [folder, measurement], {
    env: { ...process.env, ...cluster.env, SERVERS: cluster.pids.join() },
  });
  let result: Result | undefined;
  child.on('message', (message) => {
    if (message === 'kill') void cluster.killLeader();
    else result = message as Result;
  });
  const [code] = await once(child, 'exit');
  if (result === undefined) throw new Error(`the ${measurement} measurement with ${folder} exited with code ${code}`);
  return result;
}

interface Round {
  readonly rates: Partial<Measured>;
  readonly failover: Failover;
}

/** Runs all measurements on a new cluster, ending with the failover test. */
async function runRound({ folder, library, start }: Setup): Promise<Round> {
  const directory = join(values.directory, folder);
  const cluster = await start(directory, basePort);
  try {
    const measured: [string, Rate][] = [];
    for (const service of services.filter((name) => values.speed.split(',').includes(name)))
      measured.push([service, await measure<Rate>(folder, service, cluster)]);
    const rates: Partial<Measured> = Object.fromEntries(measured);
    const failover = await measure<Failover>(folder, 'failover', cluster);
    process.stderr.write(`${library} ${JSON.stringify({ ...rates, failover })}\n`);
    return { rates, failover };
  } finally {
    await cluster.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

const takenAt = new Date().toISOString();
const before = readTicks();
const compared = setups().filter(({ library }) => values.only?.split(',').includes(library) ?? true);
const rounds = new Map<Setup, Round[]>(compared.map((rival) => [rival, []]));
for (let i = 0; i < Number(values.rounds); i++) {
  for (const rival of compared) rounds.get(rival)!.push(await runRound(rival));
}
const othersShare = othersShareOf(before, readTicks());
const installations = new Map(compared.map(({ folder }) => [folder, undefined as Installation | undefined]));
for (const folder of installations.keys()) installations.set(folder, installationOf(folder));
const rows = compared.map((rival): ServicesRow => {
  const { folder, library, store, server } = rival;
  const lines = Object.fromEntries(services.map((service) => [service, linesOf(folder, service)]));
  return {
    library,
    store,
    lines: lines as Record<keyof Measured, number>,
    ...installations.get(folder)!,
    serverBytes: server === undefined ? undefined : statSync(realpathSync(server)).size,
    rates: rounds.get(rival)!.map(({ rates }) => rates),
    failovers: rounds.get(rival)!.map(({ failover }) => failover),
  };
});
const findings = { takenAt, node: process.version, othersShare, rows };
process.stdout.write(`${formatServices(findings)}\n\nwritten to ${writeResults(values.output, findings)}\n`);
