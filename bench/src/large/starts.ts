/** Measures the startup time of a member with a large store, and how much it reads from disk. */
import { execFileSync } from 'node:child_process';
import { metricOf, untilHealthy } from '../cluster-state.ts';
import type { RestartableMember } from '../restartable-cluster.ts';

export interface Start {
  readonly after: string;
  /** Seconds from the signal until the process exited. */
  readonly stoppedS: number;
  readonly healthyS: number;
  readonly cpuS: number;
  readonly readMb: number;
  readonly inUseMb: number;
}

/** Stops and restarts the member. If `storeFile` is given, evicts it from the page cache first. */
export async function startAfter(
  signal: 'SIGTERM' | 'SIGKILL',
  member: RestartableMember,
  storeFile?: string,
): Promise<Start> {
  const killedMs = performance.now();
  await member.kill(signal);
  const stoppedS = secondsSince(killedMs);
  // Evict only this file, so that other processes keep their cached pages.
  if (storeFile !== undefined) execFileSync('dd', [`if=${storeFile}`, 'iflag=nocache', 'count=0', 'status=none']);
  const startedMs = performance.now();
  member.restart();
  await untilHealthy(member);
  const healthyS = secondsSince(startedMs);
  const { cpuS, readBytes } = member.usage();
  const inUseBytes = (await metricOf(member, 'etcd_mvcc_db_total_size_in_use_in_bytes')) ?? Number.NaN;
  return {
    after: `${signal}${storeFile === undefined ? '' : ', cold page cache'}`,
    stoppedS,
    healthyS,
    cpuS,
    readMb: Math.round(readBytes / 1e6),
    inUseMb: Math.round(inUseBytes / 1e6),
  };
}

function secondsSince(ms: number): number {
  return Number(((performance.now() - ms) / 1_000).toFixed(1));
}
