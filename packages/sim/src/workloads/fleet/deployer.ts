/**
 * Plays the operator of an application that embeds a fleet. It installs the application, or grows
 * it from a single member, and goes through a few operations and incidents under writes. Most come
 * with random faults, of which many wait for a step of the fleet's recovery.
 */
import type { Timer } from '@quorate/base';
import { drawMessageFaults, noMessageFaults } from '../../apps/message-faults.ts';
import { chance, logUniform, pick, pickByWeight } from '../../cluster/random.ts';
import { assertNoViolations } from '../../cluster/sim-cluster.ts';
import { genericFaults } from '../../faults/fault-types.ts';
import { drawFaultTypes, planFaults, planOverlaps } from '../../faults/plan.ts';
import { handleFaults } from '../topology/handle-faults.ts';
import { threadPercents } from '../topology/hosted-app.ts';
import type { WorkloadType } from '../workload.ts';
import { deployments } from './deployments.ts';
import { Fleet } from './fleet.ts';
import { fleetFaults, fleets } from './fleet-faults.ts';
import { incidents } from './incidents.ts';
import { type Operation, perform } from './operation.ts';
import { checkSettled, expectStatus, settled } from './settled.ts';
import { volumeOperations } from './volumes.ts';

export const operations: readonly Operation[] = [...deployments, ...incidents, ...volumeOperations];

/** An application that is paused alongside a running member would handle SIGTERM late, which no fleet can notice. */
const hostFaults = [...fleetFaults, ...handleFaults.filter(({ name }) => name !== 'pause-owner')];
/** Bounds the cost of a seed. */
const sparesMax = 2;

export const deployerWorkload: WorkloadType = {
  name: 'deployer',
  testsClient: true,
  changesMembers: true,
  sizes: [3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5],
  start(context) {
    const { cluster, random } = context;
    const fleet = new Fleet(context, pick(random, [[], [], ['a', 'b', 'c'], ['a', 'b', 'c'], ['a', 'b']]));
    fleets.set(cluster, fleet);
    fleet.roughStartPercent = pick(random, [0, 50, 100]);
    if (chance(random, 25)) threadPercents.set(cluster, 60);
    const finished = operate(fleet);
    cluster.spawn(takeSnapshots(fleet));
    cluster.spawn(finished);
    return Object.assign(fleet.site, { finished });
  },
};

async function operate(fleet: Fleet): Promise<void> {
  const { scheduler, random, faultsMs } = fleet.context;
  let healing = scheduler.after(faultsMs, () => heal(fleet));
  fleet.mayResize = false;
  await (chance(random, 25) ? grow(fleet) : install(fleet));
  for (let left = 2 + random.below(3); left > 0; left--) {
    const operation = pickByWeight(random, operations);
    const hasFaults = operation.needsHealth !== true && chance(random, 65);
    const isIntact = fleet.replicas.every(({ spec }) => spec.volume.defect === undefined);
    if (!(hasFaults && operation.startsWithSurge === true && isIntact && chance(random, 50)))
      await recover(fleet, healing);
    healing.cancel();
    if (hasFaults) healing = disturb(fleet);
    await perform(fleet, operation);
  }
  await recover(fleet, healing);
  fleet.cancelWatches();
  fleet.isDisturbed = false;
  await expectStatus(fleet);
}

/** Takes snapshots of any volumes at any time, each at its own. */
async function takeSnapshots(fleet: Fleet): Promise<void> {
  const { scheduler, random } = fleet.context;
  for (; fleet.isDisturbed; await scheduler.sleep(logUniform(random, 100, 8_000)))
    if (fleet.replicas.length > 0) await fleet.snapshot(pick(random, fleet.replicas));
}

async function install(fleet: Fleet): Promise<void> {
  const length = fleet.options.voters + pick(fleet.random, [0, 1, 1, 2]);
  await fleet.ready(Array.from({ length }, () => fleet.create()));
}

/** Starts with a standalone member, and then follows the manual: all replicas get `cluster`. */
async function grow(fleet: Fleet): Promise<void> {
  const { scheduler, random } = fleet.context;
  const single = fleet.create({ cluster: undefined });
  await fleet.ready([single]);
  await scheduler.sleep(random.below(2_000));
  await fleet.stop(single);
  const { volume, zone } = single.spec;
  await fleet.snapshot(single);
  fleet.create({ volume, zone });
  for (let count = fleet.options.voters + random.below(2); count > 1; count--) {
    if (chance(random, 30)) await fleet.ready(fleet.replicas);
    fleet.create();
  }
  await fleet.ready(fleet.replicas);
}

/** Injects faults for a while. They must end, because voters that keep restarting never see a grace period expire. */
function disturb(fleet: Fleet): Timer {
  const { scheduler, random, injector } = fleet.context;
  const durationMs = logUniform(random, 5_000, 40_000);
  const types = [...drawFaultTypes(random, genericFaults), ...drawFaultTypes(random, hostFaults)];
  fleet.isHealthy = false;
  if (chance(random, 25)) fleet.site.setMessageFaults(drawMessageFaults(random));
  injector.resume();
  injector.schedule(planFaults(random, { types, durationMs, count: pick(random, [0, 0, 2, 6]) }));
  injector.schedule(planOverlaps(random, { types, durationMs, count: 1 + random.below(6) }));
  return scheduler.after(durationMs, () => heal(fleet));
}

function heal({ context, site }: Fleet): void {
  context.trace.addFault(context.injector.isInjecting ? 'the random faults end' : undefined);
  context.injector.heal();
  site.setMessageFaults(noMessageFaults);
}

/** Requires that the fleet settles, serves and has every acknowledged write. */
async function recover(fleet: Fleet, healing: Timer): Promise<void> {
  const { scheduler, random, injector } = fleet.context;
  // Only now may faults remove any replica.
  if (injector.isInjecting && chance(random, 50)) {
    const steps = { types: fleetFaults, durationMs: 2_000, count: 1 + random.below(3) };
    injector.schedule([...planFaults(random, steps), ...planOverlaps(random, steps)]);
    await scheduler.sleep(steps.durationMs);
  }
  await settled(fleet);
  healing.cancel();
  heal(fleet);
  await settled(fleet);
  await fleet.expectService('after an operation');
  assertNoViolations(await checkSettled(fleet));
  assertNoViolations(await fleet.history.lostWrites());
  for (const { spec } of fleet.replicas) spec.volume.defect = undefined;
  for (const spare of fleet.spares.slice(sparesMax)) fleet.discard(spare);
  if (chance(random, 40)) {
    await expectStatus(fleet);
    // Members remember a failure for a grace period, which they count in ticks of a clock that may be slow.
    await scheduler.sleep(1.5 * fleet.options.voterGraceMs);
    await settled(fleet);
    fleet.checks.forgetAbsences();
  }
  await settled(fleet);
  fleet.isHealthy = true;
}
