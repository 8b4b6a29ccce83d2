/**
 * Three application processes each call their own embedded member, or one Redis server. The member
 * runs by default, with `thread`, or with `thread` and `localReads` (the setup `local`). The processes
 * are idle, keep their event loops 70% busy, block, or fill libuv's thread pool. The setups alternate
 * in turns. It also measures what `thread` costs.
 *
 *   npm run bench -- busy [--setups redis,default,thread,local]
 *     [--parts latency,throughput,stalls,startup] [--turns 5] [--seconds 2] [--warm-up 2]
 *     [--task-ms 5] [--block-seconds 2] [--trials 2] [--directory DIR] [--output DIR]
 *
 * It needs `redis-server`, and takes about four minutes. `--seconds` is the length of a latency
 * turn; a throughput turn is half as long. `--trials` repeats each stall.
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { choose, millisOf, positiveInteger } from '../common/choose.ts';
import { killAll } from '../common/processes.ts';
import { cpuMicrosOf } from '../common/rate.ts';
import { currentCommit, describeHardware, resultsDirectory, root, writeResults } from '../common/results.ts';
import { Application, Deployment } from '../reads/deployment.ts';
import type { PacedResult } from '../reads/protocol.ts';
import { findRedis } from '../servers/redis.ts';
import { type BusyRow, formatBusy, type Measure, type Samples, type Setup, setups } from './report.ts';

type Sample = Partial<Record<Measure, number>>;

const allParts = ['latency', 'throughput', 'stalls', 'startup'] as const;
const { values } = parseArgs({
  options: {
    setups: { type: 'string', default: setups.join() },
    parts: { type: 'string', default: allParts.join() },
    turns: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    'warm-up': { type: 'string', default: '2' },
    'task-ms': { type: 'string', default: '5' },
    'block-seconds': { type: 'string', default: '2' },
    trials: { type: 'string', default: '2' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-busy') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_950;
const callers = 100;
/** How long writes run before and after a replica blocks. */
const marginMs = 300;
/** How long reads run before a latency turn, because an idle member holds no read lease. */
const leaseWarmUpMs = 200;
/** Too large for the member to write to its WAL without another thread. */
const largeValueBytes = 8 * 1024;

const selected = choose('setup', values.setups, setups);
const parts = choose('part', values.parts, allParts);
const turnCount = positiveInteger('--turns', values.turns);
const trialCount = positiveInteger('--trials', values.trials);
const taskMs = positiveInteger('--task-ms', values['task-ms']);
const turnMs = millisOf('--seconds', values.seconds);
const warmUpMs = millisOf('--warm-up', values['warm-up']);
const blockMs = millisOf('--block-seconds', values['block-seconds']);
const redis = findRedis();
if (selected.includes('redis') && redis === undefined)
  throw new Error('the busy benchmark needs redis-server: apt-get install redis-server');

const samples: Samples = {};
const deployments = new Map<Setup, Deployment>();
try {
  for (const setup of selected) deployments.set(setup, await start(setup));
  await alternate(1, warmUp);
  if (parts.includes('latency')) await alternate(turnCount, measureLatency);
  if (parts.includes('throughput')) await alternate(turnCount, measureThroughput);
  await alternate(1, async (deployment) => ({ loadedBytes: mean(await deployment.callAll('residentBytes')) }));
  if (parts.includes('stalls')) await alternate(trialCount, measureStalls);
} finally {
  await Promise.all([...deployments.values()].map((deployment) => deployment.stop()));
}
if (parts.includes('startup')) await alternate(turnCount, (_, setup) => measureStartup(setup));
const origin = { commit: currentCommit(), hardware: describeHardware(), node: process.version, redis: redis?.version };
const row: BusyRow = { taskMs, blockMs, samples };
const file = writeResults(values.output, { ...origin, rows: [row] });
process.stdout.write(`${formatBusy(row)}\n\nwritten to ${file}\n`);

function start(setup: Setup): Promise<Deployment> {
  const common = { directory: join(values.directory, setup), port: basePort + 3 * setups.indexOf(setup) };
  if (setup === 'redis') return Deployment.start(common);
  return Deployment.start({ ...common, checkout: root, thread: setup !== 'default', localReads: setup === 'local' });
}

/** Takes `count` samples of each setup. Reversing the order keeps it from favoring one of them. */
async function alternate(
  count: number,
  take: (deployment: Deployment, setup: Setup) => Promise<Sample>,
): Promise<void> {
  const order = [...deployments];
  for (let turn = 0; turn < count; turn++, order.reverse()) {
    for (const [setup, deployment] of order) {
      for (const [measure, value] of Object.entries(await take(deployment, setup)) as [Measure, number][]) {
        const before = samples[measure];
        samples[measure] = { ...before, [setup]: [...(before?.[setup] ?? []), value] };
      }
    }
  }
}

async function warmUp(deployment: Deployment): Promise<Sample> {
  await deployment.applications[0]!.call('fill');
  await deployment.callAll('run', { operation: 'mixed', callers: 1, durationMs: warmUpMs });
  for (const operation of ['put', 'get'] as const)
    await deployment.callAll('run', { operation, callers: 10, durationMs: warmUpMs / 2 });
  return {};
}

async function measureLatency(deployment: Deployment): Promise<Sample> {
  const meansWith = async (turn: { readonly taskMs: number }): Promise<[number, number, number]> => {
    const results = await deployment.callAll('runPaced', { ...turn, durationMs: turnMs });
    const meanOf = (field: keyof PacedResult): number => mean(results.map((result) => result[field]));
    return [meanOf('putMeanMs'), meanOf('getMeanMs'), meanOf('writtenGetMeanMs')];
  };
  await deployment.callAll('runPaced', { taskMs: 0, durationMs: leaseWarmUpMs });
  const [idlePutMs, idleGetMs, idleWrittenGetMs] = await meansWith({ taskMs: 0 });
  const [busyPutMs, busyGetMs, busyWrittenGetMs] = await meansWith({ taskMs });
  return { idlePutMs, idleGetMs, idleWrittenGetMs, busyPutMs, busyGetMs, busyWrittenGetMs };
}

async function measureThroughput(deployment: Deployment): Promise<Sample> {
  const { follower } = await rolesOf(deployment);
  const durationMs = turnMs / 2;
  const rateOf = async (operation: 'put' | 'get'): Promise<[perSecond: number, cpuMicros: number]> => {
    const cpuBefore = cpuMicrosOf(deployment.pids);
    const { perSecond } = await follower.call('run', { operation, callers, durationMs });
    return [perSecond, (cpuMicrosOf(deployment.pids) - cpuBefore) / ((perSecond * durationMs) / 1_000)];
  };
  const [putsPerSecond, putCpuMicros] = await rateOf('put');
  const [getsPerSecond, getCpuMicros] = await rateOf('get');
  return { putsPerSecond, putCpuMicros, getsPerSecond, getCpuMicros };
}

async function measureStalls(deployment: Deployment): Promise<Sample> {
  const [blockedPutMs, blockedElections] = await blockLeader(deployment, false);
  const [fullPoolPutMs, fullPoolElections] = await blockLeader(deployment, true);
  return { blockedPutMs, blockedElections, fullPoolPutMs, fullPoolElections };
}

/** Blocks the leader's application while a follower writes. */
async function blockLeader(deployment: Deployment, fillsPool: boolean): Promise<[maxMs: number, elections: number]> {
  const { leader, follower } = await rolesOf(deployment);
  const termBefore = await follower.call('term');
  const turn = { operation: 'put', callers: 1, durationMs: blockMs + 2 * marginMs } as const;
  if (fillsPool) await deployment.callAll('fillPool', turn.durationMs);
  const writing = follower.call('run', fillsPool ? { ...turn, valueBytes: largeValueBytes } : turn);
  await sleep(marginMs);
  await leader.call('block', blockMs);
  const { maxMs } = await writing;
  return [maxMs, (await follower.call('term')) - termBefore];
}

/** With Redis, the first process counts as the leader. */
async function rolesOf(deployment: Deployment): Promise<Record<'leader' | 'follower', Application>> {
  // A put in each process ensures that all of them know the current leader.
  await deployment.callAll('run', { operation: 'put', callers: 1, durationMs: 1 });
  const at = Math.max(0, (await deployment.callAll('isLeader')).indexOf(true));
  return { leader: deployment.applications[at]!, follower: deployment.applications[(at + 1) % 3]! };
}

/** Opens a new standalone member, whose startup includes no election. */
async function measureStartup(setup: Setup): Promise<Sample> {
  if (setup === 'redis') return {};
  const dataDir = join(values.directory, 'standalone');
  const options = { dataDir, thread: setup !== 'default', localReads: setup === 'local' };
  const application = new Application({ library: join(root, 'dist'), options });
  try {
    return { startupMs: await application.call('startupMs'), startedBytes: await application.call('residentBytes') };
  } finally {
    await killAll([application.process]);
    rmSync(dataDir, { recursive: true, force: true });
  }
}

function mean(numbers: readonly number[]): number {
  return numbers.reduce((sum, one) => sum + one, 0) / numbers.length;
}
