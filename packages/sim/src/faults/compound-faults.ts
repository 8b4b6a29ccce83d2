/** Faults of several steps, or at particular moments, which independent faults rarely add up to. */
import { crashPointNames } from '@quorate/base';
import { ConfChange, ConfChangeType, type Entry, EntryType, MessageType, services } from '@quorate/proto';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { FaultContext, FaultType } from './injector.ts';

export const compoundFaults: readonly FaultType[] = [
  { name: 'lagging-failover', weight: 6, inject: failOver },
  { name: 'returning-leader', weight: 8, inject: moveLeaderAndBack },
  { name: 'untimely-commit', weight: 8, inject: commitAndCrash },
  { name: 'broken-snapshot', weight: 12, trigger: ({ type }) => type === MessageType.MSG_SNAP, inject: dropLinks },
];

/** Forces an election while the members disagree about who the voters are. */
export const failoverInChange: FaultType = {
  name: 'failover-in-change',
  weight: 1,
  trigger: ({ entries }) => entries.some(changesVoters),
  inject: failOver,
};

function changesVoters({ type, data }: Entry): boolean {
  if (type !== EntryType.ENTRY_CONF_CHANGE) return type === EntryType.ENTRY_CONF_CHANGE_V2;
  const change = ConfChange.decode(data).type;
  return change === ConfChangeType.CONF_CHANGE_ADD_NODE || change === ConfChangeType.CONF_CHANGE_REMOVE_NODE;
}

/** Cuts the leader off from one follower first, so that its log lags in the next election. */
function failOver(context: FaultContext): string | undefined {
  const { cluster, random, injector } = context;
  const leader = cluster.leader();
  const followers = cluster.members.filter((member) => member !== leader);
  if (leader === undefined || followers.length < 2) return undefined;
  const lagging = followers.find(({ running }) => running?.isLearner === true) ?? pick(random, followers);
  const lagMs = logUniform(random, 10, cluster.config.electionMs / 2);
  const forMs = logUniform(random, 2, 5) * cluster.config.electionMs;
  cut(context, leader, [lagging], lagMs + forMs);
  cluster.scheduler.after(lagMs, () => {
    if (injector.isInjecting) cut(context, leader, followers, forMs);
  });
  return `${leader.name} is cut off from ${lagging.name}, and ${lagMs} ms later from all members for ${forMs} ms`;
}

/** Makes one process lead twice, so that it must discard the state of its earlier term. */
function moveLeaderAndBack({ cluster, random, injector }: FaultContext): string | undefined {
  const leader = cluster.leader();
  const others = cluster.members.filter((member) => member !== leader && member.id !== undefined);
  if (leader === undefined || others.length === 0) return undefined;
  const target = pick(random, others);
  const awayMs = logUniform(random, 30, 1_000);
  const { moveLeader } = services.maintenance.methods;
  void cluster.requests.send(leader, moveLeader, { targetID: target.id! });
  cluster.scheduler.after(awayMs, () => {
    if (injector.isInjecting) void cluster.requests.send(target, moveLeader, { targetID: leader.id! });
  });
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
      if (!injector.isInjecting || victim.running !== member) return;
      cluster.trace.addFault(`${victim.name} crashes after its commit at ${point}`);
      victim.crash('process');
    };
    // The member itself handles a failed commit.
    commit?.durable.then(
      () => cluster.scheduler.after(0, crash),
      () => {},
    );
  });
  return `${victim.name} will commit its store at ${point}`;
}

/** Breaks the victim's connections, too briefly to cause an election. */
function dropLinks(context: FaultContext): string {
  const { cluster, random, victim } = context;
  const forMs = logUniform(random, 10, chance(random, 80) ? 100 : 300);
  const others = cluster.members.filter((member) => member !== victim);
  cut(context, victim, others, forMs);
  return `the links of ${victim.name} are cut for ${forMs} ms`;
}

function cut({ cluster, injector }: FaultContext, one: SimMember, others: readonly SimMember[], forMs: number): void {
  for (const other of others) {
    const apply = (): void => {
      cluster.network.disturbLink(one.url, other.url, { isCut: true });
      cluster.network.disturbLink(other.url, one.url, { isCut: true });
    };
    injector.hold({ members: [one, other], apply }, forMs);
  }
}
