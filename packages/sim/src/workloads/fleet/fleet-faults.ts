/** The faults of a fleet's hosts. They come and go, and most that go never return. */
import { chance, pick } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { FaultContext, FaultType } from '../../faults/injector.ts';
import { namesOf } from '../../faults/network-faults.ts';
import type { Fleet } from './fleet.ts';
import type { Replica } from './replica.ts';
import { isIdle } from './settled.ts';

const sparesMax = 3;

/** The fleet of each cluster. */
export const fleets: WeakMap<SimCluster, Fleet> = new WeakMap();

export const fleetFaults: readonly FaultType[] = [
  fleetFault('scale-up', 10, scaleUp),
  fleetFault('leave', 24, startLeaving),
  fleetFault('lose-host', 20, loseHost),
  fleetFault('long-absence', 12, longAbsence),
  fleetFault('isolated-newcomers', 3, isolateNewcomers),
];

export function startLeaving(fleet: Fleet): string | undefined {
  const replica = pickReplica(fleet);
  if (replica?.openedMs === undefined || !fleet.mayResize) return undefined;
  replica.leave();
  if (staying(fleet).length < fleet.options.voters) fleet.create();
  return `${replica.name} calls leave()`;
}

/**
 * Destroys a host or its disk, unless that could cost the quorum for good. A voter needs an idle
 * fleet, in which no removal can be under way, but a handover can lose its learner at any step.
 */
export function loseHost(fleet: Fleet): string | undefined {
  const { checks, random, options, voters } = fleet;
  const learner = staying(fleet).find((one) => checks.memberOn(one)?.isLearner === true);
  const replica = learner ?? pickReplica(fleet);
  const isIntact =
    checks.isFormed && checks.lostCount() === 0 && fleet.site.hosts.every(({ spec }) => !spec.volume.defect);
  if (replica === undefined || !fleet.mayResize || !isIntact || (learner === undefined && !isIdle(fleet)))
    return undefined;
  const role = replica === learner ? 'learner' : voters.includes(replica) ? 'voter' : 'spare';
  fleet.context.tally(`${role}s lost for good`);
  fleet.discard(replica);
  if (chance(random, 50)) {
    fleet.create({ address: replica.name, zone: replica.spec.zone });
    return `the ${role} ${replica.name} restarts with an empty disk`;
  }
  if (staying(fleet).length < options.voters || chance(random, 30)) fleet.create();
  return `the ${role} ${replica.name} disappears without calling leave()`;
}

function fleetFault(
  name: string,
  weight: number,
  inject: (fleet: Fleet, context: FaultContext) => string | undefined,
): FaultType {
  return { name, weight, inject: (context) => inject(fleets.get(context.cluster)!, context) };
}

function scaleUp(fleet: Fleet): string | undefined {
  if (!fleet.mayResize || fleet.replicas.length >= fleet.options.voters + sparesMax) return undefined;
  return `${fleet.create().name} is added to the fleet`;
}

/** Keeps a host down or partitioned for around the grace period. */
function longAbsence(fleet: Fleet, context: FaultContext): string | undefined {
  const { random, injector } = context;
  const replica = pickReplica(fleet);
  if (replica === undefined) return undefined;
  const forMs = Math.round((fleet.options.voterGraceMs * (50 + random.below(200))) / 100);
  if (chance(random, 50)) return isolate(fleet, [replica], { ...context, forMs });
  replica.sim.crash('process');
  injector.impose(replica.sim, { isDown: true }, forMs);
  return `${replica.name} crashes and is down for ${forMs} ms`;
}

/** Adds enough empty hosts for a cluster of their own, which can reach only each other. */
function isolateNewcomers(fleet: Fleet, context: FaultContext): string | undefined {
  const { voters } = fleet.options;
  if (!fleet.mayResize || fleet.replicas.length > voters + 1) return undefined;
  const newcomers = Array.from({ length: voters }, () => fleet.create());
  return `new hosts ${isolate(fleet, newcomers, { ...context, forMs: 4_000 + context.forMs })}`;
}

function isolate({ site, cluster }: Fleet, side: readonly Replica[], { injector, forMs }: FaultContext): string {
  const [own, all] = [side, site.hosts].map((replicas) => replicas.map(({ sim }) => sim));
  injector.hold({ members: [], apply: () => cluster.network.partition(own!, all!) }, forMs);
  return `${namesOf(side)} cannot reach or hear the other hosts for ${forMs} ms`;
}

/** Picks a replica that is not leaving, usually a voter and often the leader. */
function pickReplica(fleet: Fleet): Replica | undefined {
  const { random, cluster, checks } = fleet;
  const voters = checks.votersAmong(staying(fleet));
  const leader = voters.find(({ sim }) => sim === cluster.leader());
  if (leader !== undefined && chance(random, 30)) return leader;
  const replicas = voters.length > 0 && chance(random, 75) ? voters : staying(fleet);
  return replicas.length === 0 ? undefined : pick(random, replicas);
}

function staying({ replicas }: Fleet): Replica[] {
  return replicas.filter(({ isLeaving }) => !isLeaving);
}
