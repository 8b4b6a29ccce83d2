/**
 * The topology of a fleet of identical replicas that scales up and down and loses hosts and disks,
 * without an operator. When the faults end, one more replica leaves or is lost. The fleet must then
 * have exactly the target number of voters, the other replicas must hold no data, and every replica
 * must serve calls.
 */
import type { Random } from '@quorate/base';
import { chance, logUniform, pick, pickByWeight } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import { genericFaults } from '../../faults/fault-types.ts';
import type { FaultContext, FaultType } from '../../faults/injector.ts';
import { namesOf } from '../../faults/network-faults.ts';
import { processFaults } from '../../faults/process-faults.ts';
import { calmOf } from '../topology/calm.ts';
import { handleFaults, interruptWrites } from '../topology/handle-faults.ts';
import { embeddedTraits } from '../topology/static-topologies.ts';
import type { WorkloadType } from '../workload.ts';
import { FleetDrills } from './fleet-drills.ts';
import type { ReplicaHost } from './replica-host.ts';
import { checkSpares, expectStatus, unsettled } from './settled-fleet.ts';
import { SimFleet } from './sim-fleet.ts';

const sparesMax = 3;
const crashFault = processFaults.find(({ name }) => name === 'crash')!;
const fleets = new WeakMap<SimCluster, SimFleet>();

export const fleetTopology: WorkloadType = {
  ...embeddedTraits,
  name: 'fleet',
  sizes: [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5],
  faultsMsMin: 8_000,
  faults: [
    fleetFault('scale-up', 10, scaleUp),
    fleetFault('leave', 30, leave),
    fleetFault('lose-host', 12, (fleet, { random }) => destroy(fleet, random)),
    fleetFault('long-absence', 12, longAbsence),
    fleetFault('isolated-newcomers', 3, isolateNewcomers),
    ...handleFaults,
  ],
  start(context) {
    const { cluster, scheduler, random, faultsMs } = context;
    const voters = cluster.members.length;
    const fleet = new SimFleet(context, { voters, graceMs: logUniform(random, 2_000, 5_000) });
    fleets.set(cluster, fleet);
    const spreadMs = pick(random, [1, 1, 500, 2_000]);
    fleet.addHost();
    for (let i = voters + pick(random, [0, 1, 1, 1, 2]); i > 1; i--)
      scheduler.after(random.below(spreadMs), () => fleet.addHost());
    let hasLastLoss = chance(random, 35);
    const loseLastHost = async (): Promise<void> => {
      await cluster.waitFor(() => unsettled(fleet));
      cluster.trace.addFault(destroy(fleet, random));
      hasLastLoss = false;
    };
    scheduler.after(faultsMs, () => {
      fleet.isDisturbed = false;
      fleet.afterHandover = undefined;
      fleet.onStep = undefined;
      for (const { sim } of fleet.hosts) sim.disarm();
      if (hasLastLoss) cluster.spawn(loseLastHost());
      else cluster.trace.addFault(startLeaving(fleet, random));
    });
    if (chance(random, 40)) interruptWrites(context);
    calmOf(cluster)?.planHandovers(() => (fleet.isIdle ? startLeaving(fleet, random) : undefined));
    const { site } = fleet;
    const drills = new FleetDrills(context, fleet);
    return {
      healed: () => site.healed(),
      waitingFor: () => unsettled(fleet) ?? (hasLastLoss ? 'the loss of a host' : site.waitingFor()),
      stop: () => site.stop(),
      async probe() {
        await site.probe();
        if (chance(random, 30)) await expectStatus(fleet, random);
      },
      async check() {
        await cluster.waitFor(() => unsettled(fleet));
        return [...(await site.check()), ...(await checkSpares(fleet))];
      },
      drill: () => drills.run(),
    };
  },
};

function fleetFault(
  name: string,
  weight: number,
  inject: (fleet: SimFleet, context: FaultContext) => string | undefined,
): FaultType {
  return {
    name,
    weight,
    inject: (context) => {
      const fleet = fleets.get(context.cluster)!;
      disturbHandovers(fleet, context);
      return inject(fleet, context);
    },
  };
}

/** Injects further faults right after the next steps of any handover, which random times miss. */
function disturbHandovers(fleet: SimFleet, context: FaultContext): void {
  const { cluster, random, injector } = context;
  const strike = (): void => {
    const victim = (chance(random, 60) ? cluster.leader() : undefined) ?? pick(random, fleet.hosts).sim;
    const type = chance(random, 60) ? crashFault : pickByWeight(random, genericFaults);
    cluster.trace.addFault(type.inject({ ...context, victim }));
  };
  let left = random.below(4);
  fleet.onStep = () => {
    if (chance(random, 50) && left-- > 0) injector.after(logUniform(random, 1, 100), strike);
  };
}

function scaleUp(fleet: SimFleet): string | undefined {
  if (fleet.hosts.length >= fleet.settings.voters + sparesMax) return undefined;
  return `${fleet.addHost().sim.name} is added to the fleet`;
}

/** Removes a host gracefully. Once `leave()` has resolved, the fleet must survive another loss. */
function leave(fleet: SimFleet, { random }: FaultContext): string | undefined {
  const text = startLeaving(fleet, random);
  if (text !== undefined && chance(random, 30)) {
    fleet.afterHandover = () => {
      fleet.afterHandover = undefined;
      fleet.cluster.trace.addFault(destroy(fleet, random));
    };
  }
  return text;
}

function startLeaving(fleet: SimFleet, random: Random): string | undefined {
  const host = pickHost(fleet, random);
  if (host?.hasJoined !== true) return undefined;
  if (fleet.staying.length <= fleet.settings.voters) fleet.addHost();
  host.leave();
  return `${host.sim.name} calls leave()`;
}

/** Destroys a host or its disk. No cluster survives that for more than a minority at a time. */
function destroy(fleet: SimFleet, random: Random): string | undefined {
  const host = pickHost(fleet, random);
  if (host === undefined || !fleet.isIdle) return undefined;
  if (chance(random, 50)) {
    fleet.loseDisk(host);
    host.interruptStartup();
    return `${host.sim.name} restarts with an empty disk`;
  }
  if (fleet.staying.length <= fleet.settings.voters || chance(random, 30)) fleet.addHost().interruptStartup();
  fleet.removeHost(host);
  return `${host.sim.name} disappears without calling leave()`;
}

/** Keeps a host down or partitioned for around the grace period. */
function longAbsence(fleet: SimFleet, context: FaultContext): string | undefined {
  const { random, injector } = context;
  const host = pickHost(fleet, random);
  if (host === undefined) return undefined;
  const { sim } = host;
  const forMs = Math.round((fleet.settings.graceMs * (50 + random.below(200))) / 100);
  if (chance(random, 50)) return isolate(fleet, [sim], { ...context, forMs });
  sim.crash('process');
  injector.impose(sim, { isDown: true }, forMs);
  return `${sim.name} crashes and is down for ${forMs} ms`;
}

/** Adds enough empty hosts for a cluster of their own, which can reach only each other. */
function isolateNewcomers(fleet: SimFleet, context: FaultContext): string | undefined {
  const { voters } = fleet.settings;
  if (fleet.hosts.length > voters + 1) return undefined;
  const newcomers = Array.from({ length: voters }, () => fleet.addHost().sim);
  return `new hosts ${isolate(fleet, newcomers, { ...context, forMs: 4_000 + context.forMs })}`;
}

function isolate({ hosts, cluster }: SimFleet, side: readonly SimMember[], { injector, forMs }: FaultContext): string {
  const all = hosts.map(({ sim }) => sim);
  injector.hold({ members: [], apply: () => cluster.network.partition(side, all) }, forMs);
  return `${namesOf(side)} cannot reach or hear the other hosts for ${forMs} ms`;
}

/** Picks a host that is not leaving, usually a voter and often the leader. */
function pickHost(fleet: SimFleet, random: Random): ReplicaHost | undefined {
  const voters = fleet.voterHosts.filter(({ isLeaving }) => !isLeaving);
  const leader = voters.find(({ sim }) => sim === fleet.cluster.leader());
  if (leader !== undefined && chance(random, 30)) return leader;
  const hosts = voters.length > 0 && chance(random, 75) ? voters : fleet.staying;
  return hosts.length === 0 ? undefined : pick(random, hosts);
}
