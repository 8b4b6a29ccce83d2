/**
 * Runs one seed of membership changes under load, with crashes, power failures, pauses and
 * partitions. After the faults stop, clients must be served, all members must converge, and no
 * acknowledged write may be lost. A removed member that restarts must learn of its removal without
 * raising the term of the others.
 */
import { SeededRandom } from '@quorate/base';
import { Churn, type ChurnCounts } from './churn.ts';
import { endFaults, keepAlive } from './faults.ts';
import { SimCluster } from './sim-cluster.ts';
import type { SimMember } from './sim-member.ts';
import { Client } from './workload.ts';

export interface ChurnReport extends ChurnCounts {
  readonly okCount: number;
  readonly crashCount: number;
  /** Trace digest, identical for all runs of a seed. */
  readonly digest: string;
}

const disturbedMs = 40_000;
const limitMs = 120_000;
/** Mean time between faults, in virtual milliseconds. */
const faultPauseMs = 1_500;
const clientCount = 4;

/**
 * Changes the membership at random or, with `sizes`, through each of those cluster sizes in turn.
 * On failure, throws an error with the seed, the violation and the last events.
 */
export async function runChurnSeed(seed: number, sizes?: readonly number[]): Promise<ChurnReport> {
  const random = new SeededRandom(seed ^ 0xc0ffee);
  const drawn = 1 + 2 * random.below(2);
  const cluster = new SimCluster({ seed, size: sizes?.[0] ?? drawn, config: drawConfig(random) });
  const churn = new Churn(cluster, random, sizes?.slice(1));
  try {
    await runPhases(cluster, churn, random);
    const violations = cluster.checkAll();
    if (violations.length > 0) throw new Error(violations.slice(0, 10).join('\n'));
    await removedStayOut(cluster, churn.departed);
  } catch (error) {
    const events = cluster.trace.tail.slice(-40).join('\n  ');
    throw new Error(`churn seed ${seed}: ${String(error)}\n${cluster.describe()}\n  ${events}`, { cause: error });
  }
  const everyone = [...cluster.members, ...churn.departed];
  const crashCount = everyone.reduce((sum, member) => sum + member.crashCount, 0);
  return { ...churn.counts, okCount: cluster.history.okCount, crashCount, digest: cluster.trace.digest };
}

async function runPhases(cluster: SimCluster, churn: Churn, random: SeededRandom): Promise<void> {
  const { scheduler, history, members } = cluster;
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.leader() !== undefined, limitMs);
  const clients = Array.from({ length: clientCount }, (_, i) => {
    const options = { scheduler, random: cluster.random, history, members, keyCount: 5, pauseMs: 60 };
    return new Client(`c${i}`, options);
  });
  for (const client of clients) client.start();
  churn.start();
  const stopFaults = disturb(cluster, random);
  const stopRestarts = keepAlive(cluster);
  await cluster.run(disturbedMs);
  stopFaults();
  churn.stop();
  endFaults(cluster);
  await cluster.runUntil('the last membership change', () => churn.isIdle, limitMs);
  stopRestarts();
  endFaults(cluster);
  await cluster.runUntil('a leader after the faults', () => cluster.leader() !== undefined, limitMs);
  const before = history.okCount;
  await cluster.runUntil('clients served after the faults', () => history.okCount > before + 5, limitMs);
  for (const client of clients) client.stop();
  await cluster.run(10_000);
  await cluster.runUntil('all members converged', () => cluster.converged(), limitMs);
}

/**
 * Injects temporary faults at random times. The victim is chosen when the fault occurs, because the
 * membership changes.
 */
function disturb(cluster: SimCluster, random: SeededRandom): () => void {
  const { scheduler, members, network, trace } = cluster;
  let isStopped = false;
  const injectFault = (): void => {
    if (isStopped) return;
    scheduler.after(random.below(2 * faultPauseMs), injectFault);
    const victim = members[random.below(Math.max(members.length, 1))];
    if (victim === undefined) return;
    const forMs = 50 + random.below(2_500);
    const dice = random.below(6);
    trace.add(`fault on ${victim.name} (${dice}) for ${forMs} ms`);
    if (dice < 2) victim.crash(dice === 0 ? 'process' : 'power');
    else if (dice === 2) victim.pause(forMs);
    else if (dice === 3) slowDown(cluster, victim, forMs);
    else isolate(cluster, victim, dice === 4);
    if (dice >= 4) scheduler.after(forMs, () => network.heal());
  };
  scheduler.after(random.below(2 * faultPauseMs), injectFault);
  return () => {
    isStopped = true;
  };
}

function slowDown(cluster: SimCluster, victim: SimMember, forMs: number): void {
  victim.diskDelayMs = forMs;
  cluster.scheduler.after(forMs, () => {
    victim.diskDelayMs = cluster.normalDiskMs;
  });
}

/** Partitions a member from all others, in both directions or only outbound. */
function isolate({ members, network }: SimCluster, victim: SimMember, isBothWays: boolean): void {
  const own = victim.running?.identity.memberId;
  if (own === undefined) return;
  for (const member of members) {
    const other = member.running?.identity.memberId;
    if (other === undefined || other === own) continue;
    network.cut(own, other);
    if (isBothWays) network.cut(other, own);
  }
}

/** Restarts all removed members with their old data, and checks that they stay out. */
async function removedStayOut(cluster: SimCluster, departed: readonly SimMember[]): Promise<void> {
  const termOf = (): number => Math.max(...cluster.members.map(({ running }) => running!.headers.header(0).raftTerm));
  const term = termOf();
  const leader = cluster.leader();
  const ids = cluster.members.map(({ running }) => running!.identity.memberId);
  // A removed member that knows no current member can neither learn of its removal nor disrupt the
  // cluster.
  const isLost = ({ running }: SimMember): boolean =>
    running !== undefined && ids.every((id) => running.state.members.get(id) === undefined);
  for (const member of departed) member.start();
  const isOut = (member: SimMember): boolean => !member.alive || isLost(member);
  await cluster.runUntil('the removed members to exit', () => departed.every(isOut), limitMs);
  await cluster.run(5_000);
  for (const member of departed) {
    if (isLost(member) || /permanently removed/.test(member.startError ?? '')) continue;
    throw new Error(`${member.name} exited with ${member.startError}`);
  }
  if (termOf() !== term) throw new Error(`removed members raised the term from ${term} to ${termOf()}`);
  if (cluster.leader() !== leader) throw new Error('removed members caused a leader change');
}

function drawConfig(random: SeededRandom): ConstructorParameters<typeof SimCluster>[0]['config'] {
  return {
    snapshotCount: 5 + random.below(200),
    snapshotCatchUpEntries: 1 + random.below(30),
    keptLogBytes: random.below(2) === 0 ? 0 : -1,
    backendBatchIntervalMs: 1 + random.below(200),
    backendBatchLimit: 1 + random.below(500),
    compactionBatchLimit: 1 + random.below(20),
    walSegmentBytes: 4096 * (1 + random.below(16)),
    strictReconfigCheck: false,
    maxLearners: 2,
  };
}
