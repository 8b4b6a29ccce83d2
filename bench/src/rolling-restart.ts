/**
 * Performs a rolling restart of three members with a large store while callers overwrite its
 * values. Reports each member's downtime, whether it needed a snapshot, and the effect on write
 * latency.
 *
 *   npm run bench -- rolling-restart [--store-mb 5000] [--value-bytes 10000] [--mb-per-second 10]
 *     [--only kvd] [--signal SIGKILL]
 *     [--reuse]   reuse the data from a run with KEEP=1
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { areEqual, leaderOf, metricOf, sleep, untilCaughtUp, untilHealthy } from './cluster-state.ts';
import { overwriting, valuesOf } from './large/values.ts';
import { type RestartableMember, startTrio } from './restartable-cluster.ts';
import type { Kind } from './servers.ts';
import { serversToCompare } from './side-by-side.ts';
import { SteadyWriters, writeRows } from './steady-writers.ts';

const { values } = parseArgs({
  options: {
    'store-mb': { type: 'string', default: '5000' },
    'value-bytes': { type: 'string', default: '10000' },
    'mb-per-second': { type: 'string', default: '10' },
    signal: { type: 'string', default: 'SIGTERM' },
    only: { type: 'string' },
    program: { type: 'string' },
    flags: { type: 'string', default: '' },
    reuse: { type: 'boolean', default: false },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-rolling-restart') },
  },
});
const basePort = 26_690;
const usualMs = 15_000;
const catchUpTimeoutMs = 900_000;
const signal = values.signal as 'SIGTERM' | 'SIGKILL';

interface RestartTimes {
  /** Seconds from process start until the member is healthy. */
  readonly healthyS: number;
  /** Seconds from process start until the member has caught up. */
  readonly levelS: number | 'never';
  readonly cpuS: number;
}

async function restart(member: RestartableMember, members: readonly RestartableMember[]): Promise<RestartTimes> {
  await member.kill(signal);
  const startedMs = performance.now();
  const sinceS = (): number => Number(((performance.now() - startedMs) / 1_000).toFixed(1));
  member.restart();
  await untilHealthy(member);
  const [healthyS, { cpuS }] = [sinceS(), member.usage()];
  const isCaughtUp = await untilCaughtUp(member, members, catchUpTimeoutMs);
  return { healthyS, levelS: isCaughtUp ? sinceS() : 'never', cpuS };
}

/** Returns the number of snapshots that `members` have sent since they started. */
async function snapshotsSentBy(members: readonly RestartableMember[]): Promise<number> {
  const sent = await Promise.all(members.map((member) => metricOf(member, 'etcd_network_snapshot_send_success')));
  return sent.reduce<number>((sum, count) => sum + (count ?? 0), 0);
}

function print(line: object): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}

async function measure(kind: Kind): Promise<void> {
  const directory = join(values.directory, kind);
  const flags = values.flags.split(' ').filter((flag) => flag !== '');
  const members = startTrio({
    kind,
    directory,
    port: basePort,
    flags,
    program: values.program,
    keepsData: values.reuse,
  });
  const client = new Client({ endpoints: members.map(({ endpoint }) => endpoint) });
  const stored = valuesOf(Number(values['store-mb']) * 1e6, Number(values['value-bytes']));
  try {
    await leaderOf(client, members);
    const filledMs = performance.now();
    if (!values.reuse) await writeRows(client, stored);
    print({ kind, filledS: Math.round((performance.now() - filledMs) / 1_000) });
    const leader = await leaderOf(client, members);
    const inTurn = [...members.filter((member) => member !== leader), leader];
    for (const member of members) await untilCaughtUp(member, members, catchUpTimeoutMs);
    print({ kind, writes: 'none', ...(await restart(inTurn[0]!, members)) });
    const load = new SteadyWriters(client, overwriting(stored, Number(values['mb-per-second'])));
    await sleep(usualMs);
    print({ kind, usual: load.take() });
    for (const member of inTurn) {
      const others = members.filter((one) => one !== member);
      const sentBefore = await snapshotsSentBy(others);
      const back = await restart(member, members);
      const statesSent = (await snapshotsSentBy(others)) - sentBefore;
      print({ kind, wasLeader: member === leader, statesSent, ...back, felt: load.take() });
    }
    await load.stop();
    print({ kind, errors: load.errors, isEqual: await areEqual(client, members) });
  } finally {
    client.close();
    await Promise.all(members.map((member) => member.kill()));
    if (process.env['KEEP'] === undefined) rmSync(directory, { recursive: true, force: true });
  }
}

for (const kind of serversToCompare(values.only)) await measure(kind);
process.exit(0);
