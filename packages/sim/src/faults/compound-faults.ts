/** Faults of several steps, which independent faults rarely add up to. */
import { crashPointNames } from '@quorate/base';
import { services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import { probe } from '../cluster/requests.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { linksBetween } from '../cluster/sim-network.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const laggingFailover: FaultType = { name: 'lagging-failover', weight: 6, inject: failOver };

/** Faults that end a leader's term, for workloads whose state the leader manages. */
export const leaderFaults: readonly FaultType[] = [
  laggingFailover,
  { name: 'returning-leader', weight: 8, inject: moveLeaderAndBack },
  { name: 'isolated-leader', weight: 6, inject: isolateLeader },
  { name: 'overtaken-leader', weight: 4, inject: delayAndMoveLeader },
];

const droppedLinks: FaultType = { name: 'dropped-links', weight: 12, inject: dropLinks };

export const compoundFaults: readonly FaultType[] = [
  ...leaderFaults,
  { name: 'untimely-commit', weight: 8, restarts: true, inject: commitAndCrash },
  droppedLinks,
];

/** Faults that make a follower need a snapshot, or that can interrupt its transfer. */
export const snapshotFaults: readonly FaultType[] = [
  { name: 'lagging-follower', weight: 24, inject: leaveBehind },
  ...leaderFaults,
  droppedLinks,
];

/** Cuts the leader off from one follower first, so that its log lags in the next election. */
function failOver(context: FaultContext): string | undefined {
  const { cluster, random, injector } = context;
  const leader = cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader);
  if (leader === undefined || followers.length === 0) return undefined;
  const lagging = followers.find(({ running }) => running?.isLearner === true) ?? pick(random, followers);
  const lagMs = logUniform(random, 10, cluster.config.electionMs / 2);
  const forMs = logUniform(random, 2, 5) * cluster.config.electionMs;
  cut(context, leader, [lagging], lagMs + forMs);
  injector.after(lagMs, () => cut(context, leader, followers, forMs));
  return `${leader.name} is cut off from ${lagging.name}, and ${lagMs} ms later from all members for ${forMs} ms`;
}

function isolateLeader(context: FaultContext): string | undefined {
  const { cluster, random } = context;
  const leader = cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader);
  if (leader === undefined || !followers.some(({ url }) => cluster.network.connects(leader.url, url))) return undefined;
  const forMs = logUniform(random, 2 * cluster.config.electionMs, 5 * cluster.config.electionMs);
  cut(context, leader, followers, forMs);
  return `the leader ${leader.name} is isolated for ${forMs} ms`;
}

/** Cuts off a follower briefly, while more entries are written than the log retains. */
function leaveBehind(context: FaultContext): string | undefined {
  const { cluster, random } = context;
  const leader = cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader);
  if (leader === undefined || followers.length < 2) return undefined;
  const lagging = pick(random, followers);
  const forMs = logUniform(random, 100, cluster.config.electionMs);
  cut(context, leader, [lagging], forMs);
  const count = overflowLog(cluster, leader).length;
  return `${lagging.name} is cut off from ${leader.name} for ${forMs} ms, and misses ${count} entries`;
}

/** Sends more writes than the log retains. */
export function overflowLog({ config, requests }: SimCluster, leader: SimMember): Promise<unknown>[] {
  const length = Math.min(50, 2 * (config.snapshotCount + config.snapshotCatchUpEntries));
  return Array.from({ length }, () => requests.send(leader, services.kv.methods.deleteRange, probe));
}

/** Makes a lagging follower finish the work of one leader after it has heard from the next. */
function delayAndMoveLeader({ cluster, random, injector }: FaultContext): string | undefined {
  const leader = cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader && member.running !== undefined);
  if (leader === undefined || followers.length < 2) return undefined;
  followers.sort((a, b) => a.running!.appliedIndex - b.running!.appliedIndex);
  const [lagging, successor] = [followers[0]!, followers.at(-1)!];
  const delayMs = logUniform(random, 100, cluster.config.electionMs);
  const isDisk = chance(random, 60);
  if (isDisk) injector.impose(lagging, { diskDelayMs: delayMs }, 2 * delayMs);
  else injector.disturb([[leader, lagging]], { delayMs }, 2 * delayMs);
  injector.after(random.below(delayMs), () => cluster.requests.moveLeader(leader, successor.id!));
  const slow = isDisk ? `the disk of ${lagging.name}` : `the link ${leader.name}→${lagging.name}`;
  return `${slow} has ${delayMs} ms of delay, while leadership moves to ${successor.name}`;
}

/** Makes one process lead twice, so that it must discard the state of its earlier term. */
function moveLeaderAndBack({ cluster, random, injector }: FaultContext): string | undefined {
  const leader = cluster.leader();
  const others = cluster.members.filter((member) => member !== leader && member.id !== undefined);
  if (leader === undefined || others.length === 0) return undefined;
  const target = pick(random, others);
  const awayMs = logUniform(random, 30, 1_000);
  void cluster.requests.moveLeader(leader, target.id!);
  injector.after(awayMs, () => cluster.requests.moveLeader(target, leader.id!));
  return `${leader.name} is asked to transfer leadership to ${target.name}, and to get it back after ${awayMs} ms`;
}

/** Requests a store commit in the middle of applying, and crashes once the disk has that state. */
function commitAndCrash({ cluster, random, victim, injector }: FaultContext): string {
  const point = pick(
    random,
    crashPointNames.filter((name) => name.startsWith('apply')),
  );
  victim.at(point, () => {
    const member = victim.serving;
    const commit = member?.state.backend.commit();
    const crash = (): void => {
      if (victim.running !== member) return;
      cluster.trace.addFault(`${victim.name} crashes after its commit at ${point}`);
      victim.crash('process');
    };
    // The member itself handles a failed commit.
    commit?.durable.then(
      () => injector.after(0, crash),
      () => {},
    );
  });
  return `${victim.name} will commit its store at ${point}`;
}

/** Breaks the victim's connections, too briefly to cause an election. */
function dropLinks(context: FaultContext): string {
  const { cluster, random, victim } = context;
  const forMs = logUniform(random, 10, chance(random, 80) ? 100 : 300);
  cut(context, victim, cluster.members, forMs);
  return `the links of ${victim.name} are cut for ${forMs} ms`;
}

function cut({ injector }: FaultContext, one: SimMember, others: readonly SimMember[], forMs: number): void {
  injector.disturb(linksBetween([one], others), { isCut: true }, forMs);
}
