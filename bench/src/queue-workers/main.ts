/**
 * Measures how a queue scales with its workers, compared with BullMQ. Each worker has its own
 * connection, and its handler sleeps. The libraries alternate in turns, and results are medians.
 *
 *   npm run bench -- queue-workers [--cases backlog,light,concurrent] [--members 1,3]
 *     [--workers 10,100] [--processes 1] [--baseline CHECKOUT] [--job-ms 10] [--turns 3]
 *     [--keep-completed COUNT] [--seconds 1] [--warm-up 1.5] [--directory DIR] [--output DIR]
 *
 *   backlog     adds jobs in bulk, and waits until the workers have processed them
 *   light       adds 40 jobs/s
 *   concurrent  a backlog for one worker with a concurrency of 100
 *
 * It needs `redis-server`. With three members, a proxy adds 2 ms to each round trip: between
 * members, and from clients to the members and to Redis. `--processes` spreads the workers over
 * that many processes. `--baseline` adds the queue of another built checkout, on the same servers.
 * `--keep-completed` makes quorate and BullMQ keep that many completed jobs, but not the baseline.
 * CPU time is that of the servers and the workers. `--warm-up` is in seconds per load. Before the
 * first one, each library gets three times as much in addition, for the JIT compilers.
 */
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { choose } from '../common/choose.ts';
import { cpuMicrosOf } from '../common/rate.ts';
import { median, medians } from '../common/report.ts';
import { currentCommit, describeHardware, resultsDirectory, root, writeResults } from '../common/results.ts';
import { findRedis } from '../servers/redis.ts';
import { type Stores, startStores } from '../servers/stores.ts';
import { connect, type QueueConnection, type Target } from './libraries.ts';
import {
  caseNames,
  type Figures,
  figureNames,
  formatQueueWorkers,
  type Library,
  type Load,
  lightJobsPerSecond,
  type QueueWorkersRow,
} from './report.ts';
import { WorkerPool } from './worker-pool.ts';

/** A library, with its producer and its worker processes. */
interface Contender {
  readonly name: Library;
  readonly producer: QueueConnection;
  readonly pool: WorkerPool;
  readonly serverPids: readonly number[];
}

const { values } = parseArgs({
  options: {
    cases: { type: 'string', default: caseNames.join() },
    members: { type: 'string', default: '1,3' },
    workers: { type: 'string', default: '10,100' },
    processes: { type: 'string', default: '1' },
    baseline: { type: 'string' },
    'keep-completed': { type: 'string' },
    'job-ms': { type: 'string', default: '10' },
    turns: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '1' },
    'warm-up': { type: 'string', default: '1.5' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-queue-workers') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const warmUpMs = Number(values['warm-up']) * 1_000;
/** It warms up new processes, because it makes more requests per second than a few workers can. */
const firstLoad: Load = { name: 'backlog', workers: 100, concurrency: 1 };
const jobMs = Number(values['job-ms']);
const keepCount = values['keep-completed'] === undefined ? undefined : Number(values['keep-completed']);
const loads = choose('case', values.cases, caseNames).flatMap((name): Load[] =>
  name === 'concurrent'
    ? [{ name, workers: 1, concurrency: 100 }]
    : values.workers.split(',').map((workers) => ({ name, workers: Number(workers), concurrency: 1 })),
);
if (findRedis() === undefined) throw new Error('this benchmark needs redis-server: apt-get install redis-server');

const rows: QueueWorkersRow[] = [];
for (const members of choose('cluster size', values.members, ['1', '3'])) {
  const stores = await startStores(Number(members), values.directory);
  const contenders: Contender[] = [];
  try {
    const { kvd, redis } = stores;
    const add = async (name: Library, target: Target, serverPids: readonly number[]): Promise<void> => {
      const producer = await connect(target);
      contenders.push({ name, producer, pool: new WorkerPool(target, Number(values.processes)), serverPids });
    };
    await add('quorate', { queue: 'own', ports: kvd.ports, checkout: root, keepCount }, kvd.pids);
    await add('BullMQ', { queue: 'jobs', ports: redis.ports, keepCount }, redis.pids);
    if (values.baseline !== undefined)
      await add('baseline', { queue: 'baseline', ports: kvd.ports, checkout: resolve(values.baseline) }, kvd.pids);
    process.stderr.write(`${members} members: a round trip to Redis takes ${stores.roundTripMs.toFixed(2)} ms\n`);
    for (const contender of contenders) {
      await warmUp(stores, contender, firstLoad, 3 * warmUpMs);
      await contender.pool.close();
    }
    for (const load of loads) rows.push(await measure(stores, contenders, load));
  } finally {
    await Promise.all(contenders.flatMap(({ producer, pool }) => [producer.close(), pool.kill()]));
    await stores.stop();
  }
}

const baseline =
  values.baseline === undefined ? '' : `\n\nbaseline / BullMQ\n\n${formatQueueWorkers(rows, 'baseline')}`;
const file = writeResults(values.output, { commit: currentCommit(), hardware: describeHardware(), values, rows });
process.stdout.write(`quorate / BullMQ\n\n${formatQueueWorkers(rows)}${baseline}\n\nwritten to ${file}\n`);

async function measure(stores: Stores, contenders: readonly Contender[], load: Load): Promise<QueueWorkersRow> {
  const turns = new Map(contenders.map((contender) => [contender, [] as Figures[]]));
  const rates = new Map<Contender, number>();
  for (const contender of contenders) rates.set(contender, await warmUp(stores, contender, load, warmUpMs));
  const order = [...contenders];
  for (let i = 0; i < Number(values.turns); i++) {
    for (const contender of order)
      turns
        .get(contender)!
        .push(await runTurn(stores, contender, load, jobCountOf(load, rates.get(contender)!, Number(values.seconds))));
    order.reverse();
  }
  await Promise.all(contenders.map(({ pool }) => pool.close()));
  const reference = turns.get(contenders.find(({ name }) => name === 'BullMQ')!)!;
  const results = [...turns].map(([{ name }, own]) => {
    const ratioOf = (field: keyof Figures): number => median(own.map((turn, i) => turn[field] / reference[i]![field]));
    return [name, { ...medians(own, figureNames)!, rateRatio: ratioOf('perSecond'), cpuRatio: ratioOf('cpuMs') }];
  });
  return { members: stores.members, roundTripMs: stores.roundTripMs, load, results: Object.fromEntries(results) };
}

/** Starts the workers of `load`, runs turns for `durationMs`, and returns the rate of the last one. */
async function warmUp(stores: Stores, contender: Contender, load: Load, durationMs: number): Promise<number> {
  await contender.pool.start({ ...load, jobMs });
  const endMs = performance.now() + durationMs;
  let perSecond = 0;
  do ({ perSecond } = await runTurn(stores, contender, load, jobCountOf(load, perSecond, warmUpMs / 3_000)));
  while (performance.now() < endMs);
  return perSecond;
}

/** The size of a backlog follows the measured rate, so that a turn takes about `seconds`. */
function jobCountOf(load: Load, perSecond: number, seconds: number): number {
  if (load.name === 'light') return Math.ceil(lightJobsPerSecond * seconds);
  return Math.max(2 * load.workers * load.concurrency, Math.ceil(perSecond * seconds));
}

async function runTurn(stores: Stores, contender: Contender, load: Load, jobCount: number): Promise<Figures> {
  const { producer, pool, serverPids } = contender;
  const pids = [...serverPids, ...pool.pids];
  const responsesBefore = await stores.countWatchResponses();
  const [cpuBefore, startedMs] = [cpuMicrosOf(pids), Date.now()];
  if (load.name === 'light') {
    const additions: Promise<unknown>[] = [];
    for (let i = 0; i < jobCount; i++) {
      await sleep(Math.max(0, startedMs + (i * 1_000) / lightJobsPerSecond - Date.now()));
      additions.push(producer.add({ addedMs: Date.now() }));
    }
    await Promise.all(additions);
  } else {
    await producer.addAll(Array.from({ length: jobCount }, () => ({ addedMs: startedMs })));
  }
  const { lastEndMs, totalWaitMs } = await pool.waitForJobs(jobCount);
  return {
    perSecond: (jobCount * 1_000) / (lastEndMs - startedMs),
    cpuMs: (cpuMicrosOf(pids) - cpuBefore) / 1_000 / jobCount,
    waitMs: totalWaitMs / jobCount,
    watchResponses: ((await stores.countWatchResponses()) - responsesBefore) / jobCount,
  };
}
