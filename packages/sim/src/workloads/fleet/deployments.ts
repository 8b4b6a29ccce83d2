/** What operators do to a running application: deployments, scaling, restarts and scripts. */
import { chance, logUniform, pick, pickByWeight, shuffled } from '../../cluster/random.ts';
import { Volume } from '../../cluster/volume.ts';
import type { Fleet } from './fleet.ts';
import { countIn } from './fleet-checks.ts';
import { type Operation, perform } from './operation.ts';
import { Replica, type ReplicaSpec } from './replica.ts';
import { expectStatus, settled } from './settled.ts';

const replicasMax = 6;
const pullMsMax = 6_000;
/** Shutdown code whose grace period covers several handovers. */
const patientLeave = { leaves: true, graceMs: 120_000 };

export const deployments: readonly Operation[] = [
  { name: 'a restart of all replicas', weight: 8, run: restartAll },
  { name: 'a script with other options', weight: 8, run: runScript },
  { name: 'a rolling restart', weight: 3, run: (fleet) => roll(fleet, true) },
  { name: 'a rolling deployment onto empty disks', weight: 6, run: (fleet) => roll(fleet, false) },
  { name: 'a surge deployment onto empty disks', weight: 2, startsWithSurge: true, run: (fleet) => surge(fleet) },
  { name: 'a surge deployment from the image of a replica without a seat', weight: 1, run: surgeFromImage },
  { name: 'a blue-green deployment', weight: 2, needsHealth: true, run: switchOver },
  { name: 'scaling up', weight: 1, startsWithSurge: true, run: scaleUp },
  { name: 'scaling up with clones', weight: 1, needsHealth: true, run: scaleUpWithClones },
  { name: 'scaling down', weight: 1, run: scaleDown },
  { name: 'a host that once ran alone', weight: 1, needsHealth: true, run: addLeftover },
  { name: 'a reload after leave()', weight: 3, needsHealth: true, run: reloadAfterLeave },
];

/** Performs any deployment that the health of the fleet allows. */
export function deploy(fleet: Fleet): Promise<void> {
  const allowed = deployments.filter(({ needsHealth }) => fleet.isHealthy || needsHealth !== true);
  return perform(fleet, pickByWeight(fleet.random, allowed));
}

/**
 * Stops each replica before it starts its successor, in any order. Some steps overlap, as when the
 * rollout of a StatefulSet is undone. Empty disks survive that only with `leave()`, in a healthy fleet.
 */
async function roll(fleet: Fleet, keepsDisks: boolean): Promise<void> {
  const { cluster, random } = fleet;
  const moves = chance(random, 50);
  const overlaps = (keepsDisks || fleet.isHealthy) && chance(random, keepsDisks ? 30 : 70);
  const replace = async (old: Replica, i: number): Promise<void> => {
    await cluster.scheduler.sleep(i * logUniform(random, 100, pullMsMax));
    await (keepsDisks ? fleet.stop(old) : fleet.destroy(old, overlaps ? patientLeave : {}));
    const volume = keepsDisks ? old.spec.volume : new Volume();
    const spec = { ...successorOf(old), ...(moves && { address: fleet.freeAddress() }), volume };
    await fleet.ready([fleet.create(spec, overlaps ? random.below(pullMsMax) : 0)]);
  };
  const left = shuffled(random, fleet.replicas);
  while (left.length > 0) {
    await Promise.all(left.splice(0, overlaps ? 2 : 1).map(replace));
  }
}

/**
 * Starts each replica before it stops an old one. Like a Kubernetes Deployment, it may start the
 * next while that one is still terminating, which the manual allows only with `leave()`.
 */
async function surge(fleet: Fleet, image?: ReplicaSpec): Promise<void> {
  const overlaps = fleet.code.leaves && chance(fleet.random, 70);
  const exits: Promise<void>[] = [];
  for (const old of shuffled(fleet.random, fleet.replicas)) {
    // At the address of its original, a copy could not be told from a restart.
    const copy = image && { volume: await image.volume.clone(), address: fleet.freeAddress([image.address]) };
    await fleet.ready([fleet.create(copy)]);
    exits.push(fleet.destroy(old));
    if (!overlaps) await exits.at(-1);
  }
  await Promise.all(exits);
}

async function surgeFromImage(fleet: Fleet): Promise<void> {
  const template = fleet.create();
  await fleet.ready([template]);
  await fleet.stop(template);
  if (await template.spec.volume.hasLog()) await fleet.ready([fleet.create(template.spec)]);
  else await surge(fleet, template.spec);
}

/** Starts a whole new set of replicas, and then stops all old ones, which must call `leave()`. */
async function switchOver(fleet: Fleet): Promise<void> {
  const blue = fleet.replicas;
  await fleet.ready(blue.map(() => fleet.create()));
  await Promise.all(blue.map((old) => fleet.destroy(old, patientLeave)));
}

async function scaleUp(fleet: Fleet): Promise<void> {
  const length = Math.max(0, Math.min(1 + fleet.random.below(3), replicasMax - fleet.replicas.length));
  await fleet.ready(Array.from({ length }, () => fleet.create()));
}

/** Takes an image of any replica, which then keeps running, and starts copies of it. */
async function scaleUpWithClones(fleet: Fleet): Promise<void> {
  const snapshot = await pick(fleet.random, fleet.replicas).spec.volume.clone();
  await fleet.ready([snapshot, await snapshot.clone()].map((volume) => fleet.create({ volume })));
}

async function scaleDown(fleet: Fleet): Promise<void> {
  if (fleet.spares.length > 0) await fleet.destroy(pick(fleet.random, fleet.replicas));
}

/** Keeps the disks. The replicas get their old addresses, each other's, or new ones. */
async function restartAll(fleet: Fleet): Promise<void> {
  const { random, cluster, replicas: old } = fleet;
  const before = old.map(({ name }) => name);
  await Promise.all(old.map((replica) => fleet.stop(replica)));
  const fresh: string[] = [];
  while (fresh.length < old.length) fresh.push(fleet.freeAddress([...before, ...fresh]));
  const addresses = chance(random, 65)
    ? fresh
    : pick(random, [before, shuffled(random, before), shuffled(random, [...before, ...fresh])]);
  for (const [i, replica] of old.entries()) {
    fleet.create({ ...successorOf(replica), address: addresses[i]! });
    if (chance(random, 30)) await cluster.scheduler.sleep(logUniform(random, 10, 8_000));
  }
  await fleet.ready(fleet.replicas);
}

/** Stops a replica, and runs a script on its directory that forgets or changes `cluster`. */
async function runScript(fleet: Fleet): Promise<void> {
  const { random } = fleet;
  const spare = chance(random, 75) ? (shuffled(random, fleet.spares)[0] ?? fleet.create()) : undefined;
  await settled(fleet);
  const service = spare ?? pick(random, fleet.replicas);
  const { address, volume } = service.spec;
  await fleet.stop(service, { leaves: false });
  const alone = { members: { script: `http://${address}:2380` } };
  const cluster = (await volume.hasLog()) ? undefined : pick(random, [undefined, alone]);
  const script = await startScript(fleet, { address, volume, cluster, name: cluster && 'script' });
  if (script.db !== undefined) await fleet.site.expectLastWrite(script.apps[0]!.handle!);
  await script.terminate(fleet.code);
  await fleet.ready([fleet.create(service.spec)]);
}

/** Adds a replica whose directory a script has used first. The operator follows the error. */
async function addLeftover(fleet: Fleet): Promise<void> {
  const spec = { address: fleet.freeAddress(), volume: new Volume() };
  const script = await startScript(fleet, { ...spec, cluster: undefined });
  await script.db!.text.put('leftover', 'written');
  await script.terminate(fleet.code);
  const added = fleet.create({ ...spec, isForeign: true });
  await fleet.waitFor(() =>
    added.exitError?.includes('standalone') ? undefined : `${added.name} to reject its directory`,
  );
  await fleet.stop(added);
}

/** `leave()` holds for a host for as long as any of its processes runs. */
async function reloadAfterLeave(fleet: Fleet): Promise<void> {
  const { cluster, random, scheduler, trace } = fleet.context;
  // It gets no seat in the zone that has the most.
  const [zone] = fleet.zones.toSorted((a, b) => countIn(b, fleet.voters) - countIn(a, fleet.voters));
  const replica = fleet.create({ processCount: 2, zone });
  await settled(fleet);
  const { db, id } = pick(random, replica.apps).handle!;
  let hasLeft = false;
  cluster.spawn(db.leave().then(() => (hasLeft = true)));
  await fleet.waitFor(() => (hasLeft ? undefined : `leave() to resolve on ${id}`));
  for (let round = 0; round < 2; round++) {
    // The other process must have heard of it.
    await scheduler.sleep(500);
    const [owner, other] = [...replica.apps].sort((a, b) => Number(b.holdsLock) - Number(a.holdsLock));
    // A restarted process then wins the takeover.
    const pauseMs = chance(random, 70) ? 1_500 : 0;
    trace.addFault(`the owner ${owner!.name} exits, and ${other!.name} pauses for ${pauseMs} ms`);
    other!.pause(pauseMs);
    owner![pick(random, ['close', 'crash'] as const)]();
    await scheduler.sleep(2_000);
    await fleet.expectService('after leave()');
    await expectStatus(fleet, 1);
  }
  fleet.discard(replica);
}

/** Resolves when the script's `open` has resolved, or its process has exited. */
async function startScript(fleet: Fleet, spec: ReplicaSpec): Promise<Replica> {
  const script = new Replica(fleet, { ...spec, isScript: true, timeoutMs: 3_000 });
  script.resume();
  script.isStopped = true;
  await fleet.waitFor(() => (script.apps[0]!.alive && script.db === undefined ? 'the script to open' : undefined));
  return script;
}

/** A successor keeps the name of its predecessor, or takes that of its new host. */
function successorOf({ spec, random }: Replica): ReplicaSpec {
  return { ...spec, name: chance(random, 50) ? (spec.name ?? spec.address) : undefined };
}
