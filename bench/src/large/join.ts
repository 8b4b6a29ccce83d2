/** Measures how a new member receives a large store while callers overwrite its values. */
import { constants, setPriority } from 'node:os';
import type { Client } from '@quorate/client';
import { metricOf, sleep, untilCaughtUp } from '../cluster-state.ts';
import {
  nameOf,
  peerUrlOf,
  type RestartableClusterOptions,
  type RestartableMember,
  startMember,
} from '../restartable-cluster.ts';
import { type ObservedLatency, SteadyWriters } from '../steady-writers.ts';
import { overwriting, type StoredValues } from './values.ts';

export interface Join {
  readonly levelS: number | 'never';
  /** Number of snapshots sent to the new member. */
  readonly statesSent: number | undefined;
  readonly cpuS: number;
  readonly usual: ObservedLatency;
  readonly meanwhile: ObservedLatency;
  readonly errors: Readonly<Record<string, number>>;
}

const usualMs = 20_000;
const catchUpTimeoutMs = 1_800_000;

/** Adds a second member as a learner, so that writes never wait for it. */
export async function join(
  client: Client,
  member: RestartableMember,
  options: RestartableClusterOptions,
  stored: StoredValues,
  mbPerSecond: number,
): Promise<Join> {
  const load = new SteadyWriters(client, overwriting(stored, mbPerSecond));
  await sleep(usualMs / 4);
  load.take();
  await sleep(usualMs);
  const usual = load.take();
  await client.cluster.memberAdd([peerUrlOf(options.port, 1)], { isLearner: true });
  const startedMs = performance.now();
  const flags = [...options.flags, '--initial-cluster-state', 'existing'];
  const cluster = [0, 1].map((i) => `${nameOf(i)}=${peerUrlOf(options.port, i)}`);
  const added = startMember({ ...options, flags }, 1, cluster);
  // In production, the new member would not compete with the leader for CPU.
  setPriority(added.pid, constants.priority.PRIORITY_LOW);
  try {
    const isCaughtUp = await untilCaughtUp(added, [member, added], catchUpTimeoutMs);
    const levelS = isCaughtUp ? Math.round((performance.now() - startedMs) / 1_000) : 'never';
    const meanwhile = load.take();
    const statesSent = await metricOf(member, 'etcd_network_snapshot_send_success');
    await load.stop();
    return { levelS, statesSent, cpuS: added.usage().cpuS, usual, meanwhile, errors: load.errors };
  } finally {
    await load.stop();
    await added.kill();
  }
}
