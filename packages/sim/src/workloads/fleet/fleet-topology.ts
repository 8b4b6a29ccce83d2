/**
 * Runs the client workloads in a fleet that scales up and down and loses hosts and disks, without an
 * operator. When the faults end, one more replica leaves or is lost, and the fleet must then settle.
 */
import { chance, pick } from '../../cluster/random.ts';
import { calmOf } from '../topology/calm.ts';
import { handleFaults, interruptWrites } from '../topology/handle-faults.ts';
import { embeddedTraits } from '../topology/static-topologies.ts';
import type { WorkloadType } from '../workload.ts';
import { Fleet } from './fleet.ts';
import { fleetFaults, fleets, loseHost, startLeaving } from './fleet-faults.ts';
import { checkSettled, expectStatus, isIdle, unsettled } from './settled.ts';

export const fleetTopology: WorkloadType = {
  ...embeddedTraits,
  name: 'fleet',
  sizes: [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5],
  faultsMsMin: 8_000,
  faults: [...fleetFaults, ...handleFaults],
  start(context) {
    const { cluster, scheduler, random, trace, faultsMs } = context;
    const fleet = new Fleet(context);
    const { site } = fleet;
    const calm = calmOf(cluster);
    fleets.set(cluster, fleet);
    // Some fleets list only a few hosts in `join`.
    if (chance(random, 30))
      fleet.listed = () => [...site.hosts.slice(0, 2), ...site.hosts.filter(({ openedMs }) => openedMs).slice(0, 1)];
    const spreadMs = pick(random, [1, 1, 500, 2_000]);
    fleet.create();
    for (let i = fleet.options.voters + pick(random, [0, 1, 1, 1, 2]); i > 1; i--)
      scheduler.after(random.below(spreadMs), () => fleet.create());
    if (calm === undefined) scheduler.after(spreadMs, () => (fleet.roughStartPercent = 50));
    let hasLastLoss = chance(random, 35);
    const loseLastHost = async (): Promise<void> => {
      // The time limit of `waitingFor` covers this wait.
      await cluster.waitFor(() => unsettled(fleet), Number.POSITIVE_INFINITY);
      trace.addFault(loseHost(fleet));
      hasLastLoss = false;
    };
    scheduler.after(faultsMs, () => {
      fleet.isDisturbed = false;
      for (const { sim } of site.hosts) sim.disarm();
      if (hasLastLoss) cluster.spawn(loseLastHost());
      else trace.addFault(startLeaving(fleet));
    });
    if (chance(random, 40)) interruptWrites(context);
    calm?.planHandovers(() => (isIdle(fleet) ? startLeaving(fleet) : undefined));
    return {
      healed: () => site.healed(),
      waitingFor: () => unsettled(fleet) ?? (hasLastLoss ? 'the loss of a host' : site.waitingFor()),
      // Seats move one at a time. Every voter may be leaving, and then the last loss follows.
      transferMs: () => (fleet.options.voters + 1) * fleet.snapshotMs,
      stop: () => site.stop(),
      async probe() {
        await site.probe();
        if (chance(random, 30)) await expectStatus(fleet);
      },
      check: () => checkSettled(fleet),
    };
  },
};
