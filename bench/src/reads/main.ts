/**
 * Three processes each call their own embedded member, by default and with `localReads`, or one
 * Redis server through ioredis with auto-pipelining. The setups alternate in short turns. Then one
 * member of a new cluster is killed or paused while another writes.
 *
 *   npm run bench -- reads [--setups redis,default,local] [--baseline CHECKOUT] [--turns 7]
 *     [--loads get-1,get-30,mixed-1,mixed-30,serializable,sessions,put-1,put-30]
 *     [--faults follower-killed,follower-paused,leader-killed,leader-paused] [--trials 2]
 *     [--rounds 1] [--directory DIR] [--output DIR]
 *
 * It needs `redis-server`. `--baseline` adds the library of another built checkout, with default
 * options. Each round starts new processes, and from six rounds the ratio to the baseline has a
 * confidence interval. `--faults=` skips the faults. On a busy host, only CPU time is meaningful.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { choose, positiveInteger } from '../common/choose.ts';
import { cpuMicrosOf, rateOf } from '../common/rate.ts';
import { resultsDirectory, root, writeResults } from '../common/results.ts';
import { findRedis } from '../servers/redis.ts';
import { Deployment } from './deployment.ts';
import {
  type Fault,
  faults,
  formatDetails,
  formatReads,
  type LoadName,
  loads,
  type ReadsRow,
  type Round,
  type Sample,
  type Setup,
  setups,
  summarize,
} from './report.ts';
import { Visitor } from './visitor.ts';

const { values } = parseArgs({
  options: {
    setups: { type: 'string', default: 'redis,default,local' },
    baseline: { type: 'string' },
    loads: { type: 'string', default: Object.keys(loads).join() },
    faults: { type: 'string', default: faults.join() },
    turns: { type: 'string', default: '7' },
    rounds: { type: 'string', default: '1' },
    trials: { type: 'string', default: '2' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-reads') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_970;
const turnMs = 300;
const warmUpMs = 1_000;
/** The additional warm-up of a new process, for its JIT compiler. */
const firstWarmUpMs = 3_000;
/** How long writes continue after a fault. A put that is still waiting then is not cut short. */
const afterFaultMs = 1_000;
const sessionChangeShare = 0.05;

const selected: Setup[] = choose('setup', values.setups, setups.slice(0, -1));
if (values.baseline !== undefined) selected.push('baseline');
const loadNames = choose('load', values.loads, Object.keys(loads) as LoadName[]);
const faultNames = choose('fault', values.faults, faults);
const turnCount = positiveInteger('--turns', values.turns);
const roundCount = positiveInteger('--rounds', values.rounds);
const trialCount = positiveInteger('--trials', values.trials);
const redis = findRedis();
if (selected.includes('redis') && redis === undefined)
  throw new Error('the reads benchmark needs redis-server: apt-get install redis-server');

const rows: ReadsRow[] = loadNames.length > 0 ? await measureLoads() : [];
for (const fault of faultNames) rows.push(await measureFault(fault));
const file = writeResults(values.output, { node: process.version, redis: redis?.version, rows });
process.stdout.write(`${formatDetails(rows)}\n\n${formatReads(rows)}\n\nwritten to ${file}\n`);

function start(setup: Setup): Promise<Deployment> {
  const common = { directory: join(values.directory, setup), port: basePort + 3 * setups.indexOf(setup) };
  if (setup === 'redis') return Deployment.start(common);
  const checkout = setup === 'baseline' ? values.baseline! : root;
  return Deployment.start({ ...common, checkout, localReads: setup === 'local' });
}

async function measureLoads(): Promise<ReadsRow[]> {
  const rounds = new Map(loadNames.map((load): [LoadName, Round[]] => [load, []]));
  for (let round = 0; round < roundCount; round++) {
    // Alternating the order keeps it from favoring one setup.
    const order = round % 2 === 0 ? selected : selected.toReversed();
    const deployments: Deployment[] = [];
    try {
      for (const setup of order) deployments.push(await start(setup));
      for (const deployment of deployments) {
        await deployment.applications[0]!.call('fill');
        await deployment.callAll('run', { operation: 'mixed', callers: 10, durationMs: firstWarmUpMs });
      }
      for (const [load, measured] of rounds) {
        const samples = await measureLoad(load, deployments);
        measured.push(new Map(order.map((setup, at) => [setup, samples[at]!])));
      }
    } finally {
      await Promise.all(deployments.map((deployment) => deployment.stop()));
    }
  }
  return [...rounds].map(([load, measured]) => ({ load, results: summarize(measured) }));
}

/** Returns the turns of each deployment. */
async function measureLoad(load: LoadName, deployments: readonly Deployment[]): Promise<Sample[][]> {
  const visitors = await Promise.all(deployments.map((deployment) => logIn(load, deployment)));
  const take = (at: number, durationMs: number): Promise<Sample> =>
    runTurn(load, deployments[at]!, visitors[at]!, durationMs);
  const order = [...deployments.keys()];
  const samples = deployments.map((): Sample[] => []);
  // Express has not run during the first warm-up.
  for (const at of order) await take(at, load === 'sessions' ? firstWarmUpMs : warmUpMs);
  for (let turn = 0; turn < turnCount; turn++) {
    for (const at of order) samples[at]!.push(await take(at, turnMs));
    order.reverse();
  }
  for (const visitor of visitors.flat()) visitor.close();
  return samples;
}

async function logIn(load: LoadName, deployment: Deployment): Promise<Visitor[]> {
  const { operation, callers } = loads[load];
  const ports = operation === 'sessions' ? await deployment.callAll('listen') : [];
  return Promise.all(ports.flatMap((port) => Array.from({ length: callers }, () => Visitor.logIn(port))));
}

async function runTurn(
  load: LoadName,
  deployment: Deployment,
  visitors: Visitor[],
  durationMs: number,
): Promise<Sample> {
  const { operation, callers } = loads[load];
  if (operation === 'sessions') {
    const visit = (at: number): Promise<string> =>
      visitors[at]!.request(Math.random() < sessionChangeShare ? 'POST' : 'GET');
    return rateOf(visit, visitors.length, durationMs, deployment.pids);
  }
  // Puts wait only for members that hold a lease, and only members that serve reads get one.
  if (operation === 'put') await deployment.callAll('keepReading', true);
  const cpuBefore = cpuMicrosOf(deployment.pids);
  const results = await deployment.callAll('run', { operation, callers, durationMs });
  const cpuMicros = cpuMicrosOf(deployment.pids) - cpuBefore;
  if (operation === 'put') await deployment.callAll('keepReading', false);
  const perSecond = results.reduce((sum, result) => sum + result.perSecond, 0);
  const p99Ms = Math.max(...results.map((result) => result.p99Ms));
  return { perSecond, cpuMicros: cpuMicros / ((perSecond * durationMs) / 1_000), p99Ms };
}

async function measureFault(fault: Fault): Promise<ReadsRow> {
  const longestMs: Partial<Record<Setup, number>> = {};
  for (const setup of selected.filter((name) => name === 'default' || name === 'local')) {
    for (let trial = 0; trial < trialCount; trial++)
      longestMs[setup] = Math.max(longestMs[setup] ?? 0, await longestPutMs(fault, await start(setup)));
  }
  return { fault, longestMs };
}

/** Injects a fault while all members serve reads and one that survives it writes. */
async function longestPutMs(fault: Fault, deployment: Deployment): Promise<number> {
  try {
    await deployment.callAll('run', { operation: 'mixed', callers: 1, durationMs: warmUpMs });
    await deployment.callAll('keepReading', true);
    const leader = (await deployment.callAll('isLeader')).indexOf(true);
    if (leader < 0) throw new Error('the cluster lost its leader before the fault');
    const victim = fault.startsWith('leader') ? leader : (leader + 1) % 3;
    const writer = deployment.applications[(leader + 2) % 3]!;
    const inject = async (): Promise<void> => {
      await sleep(turnMs);
      deployment.applications[victim]!.process.kill(fault.endsWith('killed') ? 'SIGKILL' : 'SIGSTOP');
    };
    const writing = writer.call('run', { operation: 'put', callers: 1, durationMs: turnMs + afterFaultMs });
    const [{ maxMs }] = await Promise.all([writing, inject()]);
    return maxMs;
  } finally {
    await deployment.stop();
  }
}
