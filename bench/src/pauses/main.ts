/**
 * Measures how background work affects a member: its event loop delay, which also delays
 * heartbeats, and the latency of fixed-rate puts relative to an idle baseline. All results,
 * including maximums, are medians over the rounds.
 *
 *   npm run bench -- pauses [--rounds 3] [--per-second 500] [--members 1,3] [--while ranges] [--only kvd]
 *
 * `--while catching` measures a follower that catches up through a snapshot. It needs `chrt` from util-linux.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { PacedPuts } from '../generator/paced-puts.ts';
import { serversToCompare } from '../load/side-by-side.ts';
import { Cluster } from '../servers/cluster.ts';
import type { LoopReport } from '../servers/loop-probe.ts';
import type { Kind } from '../servers/programs.ts';
import {
  catchUpDisturbances,
  clusterDisturbances,
  type Disturbance,
  fillKeys,
  grantMany,
  leaveFollowerBehind,
  pause,
  singleMemberDisturbances,
} from './disturbances.ts';
import { type Findings, formatPauses, type PauseSample, summarizePauses } from './report.ts';

/** A cluster, and the operations that are measured on it. */
interface Part {
  readonly members: number;
  /** The number of members, leader first, whose event loops are measured. Default: all. */
  readonly probed?: number;
  readonly kvdFlags?: readonly string[];
  readonly prepare: (endpoint: string, server: Cluster) => Promise<void>;
  readonly disturbances: readonly Disturbance[];
}

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    'per-second': { type: 'string', default: '500' },
    members: { type: 'string', default: '1,3' },
    while: { type: 'string', default: '' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-pauses') },
    output: { type: 'string', default: resultsDirectory },
  },
});
/** Warm-up before the first measurement, to exclude JIT compilation. */
const warmUpMs = 5_000;
const basePorts = { kvd: 23_590, etcd: 24_590 } as const;

async function measure(
  server: Cluster,
  puts: PacedPuts,
  { name, run }: Disturbance,
  probed?: number,
): Promise<PauseSample> {
  await puts.report();
  const findings: Findings = { tookMs: 0, loopP99Ms: 0, loopMaxMs: 0, loopWorkMaxMs: 0 };
  await run(server, async (work) => {
    await server.queryProbes(probed);
    puts.send('count');
    const startedMs = performance.now();
    await work();
    puts.send('pass');
    findings.tookMs += performance.now() - startedMs;
    for (const { p99Ms, maxMs, workMaxMs } of await server.queryProbes<LoopReport>(probed)) {
      findings.loopP99Ms = Math.max(findings.loopP99Ms, p99Ms);
      findings.loopMaxMs = Math.max(findings.loopMaxMs, maxMs);
      findings.loopWorkMaxMs = Math.max(findings.loopWorkMaxMs, workMaxMs);
    }
  });
  // Wait for puts that were still in flight when recording stopped.
  await pause(1_000);
  const { count, failures, p50Ms, p99Ms, maxMs } = await puts.report();
  return { kind: server.options.kind, name, ...findings, puts: count, failures, p50Ms, p99Ms, maxMs };
}

async function measureAll(
  kind: Kind,
  { members, probed, kvdFlags = [], prepare, disturbances }: Part,
): Promise<PauseSample[]> {
  const directory = join(values.directory, kind);
  const probe = new URL('../servers/loop-probe.js', import.meta.url);
  const flags = kind === 'kvd' ? kvdFlags : [];
  const server = await Cluster.start({ kind, size: members, directory, port: basePorts[kind], probe, flags });
  const samples: PauseSample[] = [];
  try {
    const endpoint = server.endpoints[0]!;
    await prepare(endpoint, server);
    const puts = new PacedPuts(endpoint, Number(values['per-second']));
    await pause(warmUpMs);
    for (const disturbance of disturbances.filter(isWanted)) {
      const sample = await measure(server, puts, disturbance, probed);
      samples.push(sample);
      process.stderr.write(`${JSON.stringify(sample)}\n`);
    }
    await puts.end();
  } finally {
    await server.stop();
  }
  return samples;
}

/** Baseline scenarios always run, because the others are compared with them. */
function isWanted({ name }: Disturbance): boolean {
  return name.startsWith('none') || name.includes(values.while);
}

const samples: PauseSample[] = [];
const kinds = serversToCompare(values.only);
const parts: Part[] = [
  { members: 1, prepare: fillKeys, disturbances: singleMemberDisturbances },
  { members: 3, prepare: grantMany, disturbances: clusterDisturbances },
  {
    members: 3,
    probed: 2,
    // By default, the leader would retain enough of its log to send no snapshot.
    kvdFlags: ['--kept-log-bytes', '0'],
    prepare: leaveFollowerBehind,
    disturbances: catchUpDisturbances,
  },
].filter(
  ({ members, disturbances }) =>
    values.members.split(',').includes(String(members)) && disturbances.some(({ name }) => name.includes(values.while)),
);
for (let round = 0; round < Number(values.rounds); round++) {
  for (const part of parts) {
    for (const kind of kinds) samples.push(...(await measureAll(kind, part)));
  }
}
const rows = summarizePauses(samples);
process.stdout.write(`${formatPauses(rows)}\n`);
process.stdout.write(`\nwritten to ${writeResults(values.output, { rows, samples })}\n`);
