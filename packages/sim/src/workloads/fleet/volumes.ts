/** What operators do with volumes: they restore them, clone them, and force new clusters on them. */
import { noMessageFaults } from '../../apps/message-faults.ts';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { SimCluster } from '../../cluster/sim-cluster.ts';
import { Volume } from '../../cluster/volume.ts';
import { FaultInjector } from '../../faults/injector.ts';
import { deploy } from './deployments.ts';
import { Fleet, type Snapshot } from './fleet.ts';
import {
  backUp,
  followEverywhere,
  forceNewCluster,
  fork,
  operatorOffsetMs,
  recoverFromBest,
  restoredVolume,
  reunite,
  runForcedKvd,
} from './forks.ts';
import { appliedOn, storedOn } from './history-checks.ts';
import type { Operation } from './operation.ts';
import type { Replica } from './replica.ts';
import { settled } from './settled.ts';

export const volumeOperations: readonly Operation[] = [
  { name: 'a restored volume', weight: 3, needsHealth: true, run: restoreOne },
  { name: 'restored volumes', weight: 10, needsHealth: true, run: restoreSubset },
  { name: 'restored volumes under faults', weight: 3, run: restoreSubset },
  { name: 'a clone', weight: 4, needsHealth: true, run: runClone },
  { name: 'the leftovers of an earlier fleet', weight: 3, needsHealth: true, run: startLeftovers },
  { name: 'a recovery from one voter', weight: 4, needsHealth: true, run: recoverFromOneVoter },
  { name: 'an abandoned recovery', weight: 3, needsHealth: true, run: abandonRecovery },
  { name: 'repeated restores of a backup', weight: 4, needsHealth: true, run: restoreRepeatedly },
];

/** Requires that no clone ever writes to `fleet`, or becomes its member. */
export function expectIsolation(fleet: Fleet): void {
  const { truth, scheduler } = fleet.cluster;
  truth.onRecorded(([change]) => {
    if (change?.key.startsWith('clone/')) scheduler.report(`the write ${change.key} of a clone reached the original`);
    const seated = fleet.checks.members.flatMap(({ peerUrls }) => peerUrls).find((url) => url.includes('//clone-'));
    scheduler.report(seated && `the clone at ${seated} is a member of the original`);
  });
}

/** The other voters keep a leader, so the history cannot fork, and all checks stay in force. */
async function restoreOne(fleet: Fleet): Promise<void> {
  const { cluster, random } = fleet;
  await age(fleet);
  const victim = pick(random, fleet.replicas);
  const candidates = snapshotsOf(fleet, victim).filter(({ forkCount }) => forkCount === cluster.network.forkCount);
  if (candidates.length === 0) return;
  await fleet.stop(victim, { leaves: false });
  await fleet.expectService('before a restore');
  await cluster.scheduler.sleep(logUniform(random, 100, 3_000));
  const restored = fleet.create({ ...victim.spec, volume: await restore(fleet, victim, pick(random, candidates)) });
  // A standalone store may have been written to since, so the operator may be asked to move it.
  const isRejected = (): boolean => /\bdataDir\b/.test(restored.exitError ?? '');
  await fleet.waitFor(() => (restored.db || isRejected() ? undefined : `${restored.name} to open after a restore`));
  if (restored.db !== undefined) return;
  await fleet.destroy(restored);
  await fleet.ready([fleet.create({ ...victim.spec, volume: new Volume() })]);
}

/** Restores any volumes, each from any of its snapshots. Any other replicas stop too, and all start in any order. */
async function restoreSubset(fleet: Fleet): Promise<void> {
  const { cluster, random, site } = fleet;
  await age(fleet);
  // A bare quorum is the smallest subset that can serve without the others.
  const quorum = shuffled(random, fleet.voters).slice(0, Math.ceil(fleet.options.voters / 2));
  const subset = chance(random, 60) ? quorum : subsetOf(fleet, fleet.replicas);
  const victims = subset.filter((replica) => snapshotsOf(fleet, replica).length > 0);
  const depth = pick(random, [1, 1, 1, 2, Number.POSITIVE_INFINITY]);
  const snapshots = victims.map((victim) => pick(random, snapshotsOf(fleet, victim).slice(-depth)));
  const stopPercent = pick(random, [0, 50, 100, 100, 100, 100]);
  const stopped = [
    ...victims,
    ...fleet.replicas.filter((one) => !victims.includes(one) && chance(random, stopPercent)),
  ];
  fork(fleet, 'all');
  // A write must survive if every store has it, whichever of them prevails.
  for (const volume of [...snapshots.map(({ copy }) => copy), ...fleet.voters.map(({ spec }) => spec.volume)]) {
    const keys = await appliedOn(volume);
    if (await volume.hasLog()) site.keepOnly((key) => keys.has(key));
  }
  if (snapshots.some(({ isFormed }) => !isFormed)) site.keepOnly(() => false);
  await Promise.all(stopped.map((replica) => fleet.stop(replica, { leaves: false })));
  if (snapshots.every(({ isFormed, forkCount }) => isFormed && forkCount === cluster.network.forkCount))
    fleet.history.awaitEvidence();
  const specs = stopped.map(({ spec }) => spec);
  for (const [i, victim] of victims.entries())
    specs[i] = { ...victim.spec, volume: await restore(fleet, victim, snapshots[i]!) };
  // `join` also lists the hosts that are still off.
  const replicas = specs.map((spec) => fleet.create(spec, Number.MAX_SAFE_INTEGER));
  for (const replica of chance(random, 70) ? replicas : shuffled(random, replicas)) {
    replica.resume();
    // Those that have started often get the time to serve without the rest.
    const isQuorum = 2 * fleet.replicas.filter(({ isStopped }) => !isStopped).length > fleet.options.voters;
    const endMs = cluster.scheduler.nowMs + (isQuorum && chance(random, 80) ? 8_000 : 0);
    while (cluster.scheduler.nowMs < endMs && !cluster.leader()) await cluster.scheduler.sleep(100);
    await cluster.scheduler.sleep(logUniform(random, 10, 8_000));
  }
  await reunite(fleet);
}

/**
 * Starts copies of any volumes as a second fleet, whose `join` lists only itself. The original keeps
 * all its checks, so a clone can neither stop one of its replicas nor cost it a write.
 */
async function runClone(fleet: Fleet): Promise<void> {
  const { cluster, random, snapshots, options } = fleet;
  await age(fleet);
  const { scheduler, trace } = cluster;
  const clone = neighborOf(fleet);
  clone.site.ports = fleet.site.ports;
  expectIsolation(fleet);
  const sources = new Map(shuffled(random, snapshots).map(({ of, copy }) => [of, copy]));
  for (const source of subsetOf(fleet, [...sources.values()]).slice(0, options.voters + 1)) {
    const volume = Object.assign(await source.clone(), { defect: 'rolledBack' });
    trace.addFault(`${clone.create({ volume }, random.below(3_000)).name} starts on the clone of a volume`);
  }
  while (clone.replicas.length < options.voters + random.below(2)) clone.create({}, random.below(3_000));
  const operate = async (): Promise<void> => {
    await scheduler.sleep(logUniform(random, 100, 15_000));
    if (chance(random, 70)) await recoverFromBest(clone);
    await reunite(clone);
  };
  await Promise.all([operate(), deploy(fleet).then(() => fleet.expectService('next to a clone'))]);
  clone.site.stop();
  await Promise.all(clone.replicas.map((replica) => clone.stop(replica, { leaves: false })));
}

/**
 * Gives the fleet a predecessor at its first addresses, and so with the same member IDs, which was recovered by force
 * and decommissioned. Any of its voters then start where `join` leads. The fleet keeps all its checks, so it must not stop.
 */
async function startLeftovers(fleet: Fleet): Promise<void> {
  const { cluster, random, options, listed } = fleet;
  const earlier = neighborOf(fleet);
  const { network } = earlier.cluster;
  const stopAll = () => Promise.all(earlier.replicas.map((replica) => earlier.stop(replica, { leaves: false })));
  // Its past runs on a separate network.
  network.neighbor = cluster.network.neighbor = undefined;
  const initial = fleet.usedAddresses.slice(0, options.voters).map((address) => earlier.create({ address }));
  await earlier.ready(initial);
  await stopAll();
  const survivor = pick(random, initial);
  await forceNewCluster(earlier, survivor);
  const recovered = initial.map((one) => earlier.create(one === survivor ? { volume: one.spec.volume } : {}));
  await settled(earlier);
  await stopAll();

  [network.neighbor, cluster.network.neighbor] = [cluster.network, network];
  earlier.site.ports = fleet.site.ports;
  const leftovers = subsetOf(fleet, recovered).map(({ spec }) => earlier.create(spec));
  fleet.listed = () => [...listed(), ...leftovers];
  await cluster.scheduler.sleep(12_000);
  await fleet.expectService('next to the leftovers of an earlier fleet');
  fleet.listed = listed;
  earlier.site.stop();
  await stopAll();
}

/** Returns an empty fleet on the same wire, without faults, whose history may fork. */
function neighborOf({ cluster, context, random, options, zones }: Fleet): Fleet {
  const { config } = cluster;
  const own = new SimCluster({ seed: random.below(2 ** 30), size: options.voters, config, neighbor: cluster });
  const injector = new FaultInjector(own);
  const neighbor = new Fleet({ ...context, cluster: own, injector }, zones, 'clone');
  injector.heal();
  neighbor.site.setMessageFaults(noMessageFaults);
  fork(neighbor, 'all');
  return neighbor;
}

/** Follows the manual, except that the operator cannot keep the lost hosts from returning. */
async function recoverFromOneVoter(fleet: Fleet): Promise<void> {
  const { cluster, random, options, site } = fleet;
  const expectMaps = followEverywhere(fleet);
  await cluster.scheduler.sleep(500);
  const { survivor, repair } = await loseQuorum(fleet, pick(random, ['are cut off', 'lose power']), true);
  await forceNewCluster(fleet, survivor);
  const kept = await storedOn(survivor.spec.volume);
  site.keepOnly((key) => kept.has(key));
  site.revisionFloor = site.highestRevision;
  fleet.create(survivor.spec);
  if (chance(random, 75)) {
    while (fleet.replicas.length < options.voters) fleet.create();
    await settled(fleet);
  }
  // Only a recovery that has served must prevail.
  const known = new Set([...kept, undefined, ...site.apps.map(({ handle }) => handle && site.lastWrites.get(handle))]);
  const isIdle = ({ apps }: Replica): boolean =>
    apps.some(({ handle }) => known.has(handle && site.lastWrites.get(handle)));
  await fleet.waitFor(() => fleet.replicas.find(isIdle)?.name.concat(' to write after a forced recovery'));
  const stopped = chance(random, 40) ? shuffled(random, fleet.replicas) : [];
  const restarts = stopped.map((replica) => fleet.takeAway([replica], 'lose power'));
  repair();
  for (const restart of restarts) {
    await cluster.scheduler.sleep(logUniform(random, 200, 6_000));
    restart();
  }
  await reunite(fleet);
  await expectMaps();
}

/**
 * Replaces the fleet with a backup several times, as after repeated mistakes, and may force it in between. Every
 * generation must write above the revisions of all earlier ones, because those are the fencing tokens.
 */
async function restoreRepeatedly(fleet: Fleet): Promise<void> {
  const { cluster, random, options, site } = fleet;
  const replaceWith = async (volumeOf: (voter: Replica) => Promise<Volume>): Promise<void> => {
    await cluster.scheduler.sleep(logUniform(random, 100, 3_000));
    const [old, voter] = [fleet.replicas, pick(random, fleet.voters)];
    fork(fleet, old);
    await Promise.all(old.map((replica) => fleet.stop(replica, { leaves: false })));
    const volume = await volumeOf(voter);
    const kept = await storedOn(volume);
    site.keepOnly((key) => kept.has(key));
    site.revisionFloor = site.highestRevision;
    fleet.create({ volume });
    while (fleet.replicas.length < options.voters) fleet.create();
    await reunite(fleet);
  };
  const force = async (survivor: Replica): Promise<Volume> => {
    await runForcedKvd(fleet, survivor, { wallOffsetMs: operatorOffsetMs });
    return survivor.spec.volume;
  };
  const backup = await backUp(pick(random, fleet.voters));
  await replaceWith(() => restoredVolume(fleet, backup));
  await replaceWith(() => restoredVolume(fleet, backup));
  if (chance(random, 50)) await replaceWith(force);
}

/** The lost voters return after step 2, so the operator leaves the survivor off. Its host boots at any later time. */
async function abandonRecovery(fleet: Fleet): Promise<void> {
  const { cluster, random, options, site } = fleet;
  const { survivor, repair } = await loseQuorum(fleet, 'lose power', false);
  await forceNewCluster(fleet, survivor);
  repair();
  const isServing = chance(random, 80);
  if (isServing) await fleet.expectService('after a recovery was abandoned');
  else await cluster.scheduler.sleep(logUniform(random, 1, 3_000));
  if (isServing && chance(random, 70)) {
    while (fleet.replicas.length < options.voters) fleet.create();
    await settled(fleet);
    await deploy(fleet);
    await settled(fleet);
  }
  const expectMaps = followEverywhere(fleet);
  // Before the old quorum serves again, the survivor cannot tell that its recovery was abandoned.
  fork(fleet, isServing ? [] : 'all');
  const kept = await storedOn(survivor.spec.volume);
  site.keepOnly((key) => isServing || kept.has(key));
  const isTaken = site.hosts.some(({ name }) => name === survivor.name);
  const address = isTaken ? fleet.freeAddress() : survivor.name;
  cluster.trace.addFault(`${address} boots on the forced volume`);
  fleet.create({ ...survivor.spec, address, name: undefined, isStale: true });
  await reunite(fleet);
  await expectMaps();
}

/** Takes away all voters but one, and some spares. If `areGivenUp`, their history ends there. */
async function loseQuorum(fleet: Fleet, how: 'are cut off' | 'lose power', areGivenUp: boolean) {
  const { cluster, random, options } = fleet;
  const [survivor, ...lostVoters] = shuffled(random, fleet.voters);
  const lost = [...lostVoters, ...fleet.spares.filter(() => chance(random, 30))];
  const repair = fleet.takeAway(lost, how);
  fleet.isHealthy = false;
  if (areGivenUp) fork(fleet, lost);
  await cluster.scheduler.sleep(logUniform(random, 500, 2 * options.voterGraceMs));
  return { survivor: survivor!, repair };
}

/** Gives each volume a snapshot, and lets the fleet move on from it. */
async function age(fleet: Fleet): Promise<void> {
  const { cluster, random } = fleet;
  for (const replica of shuffled(random, fleet.replicas)) {
    await fleet.snapshot(replica);
    await cluster.scheduler.sleep(logUniform(random, 1, 2_000));
  }
  if (fleet.isHealthy && chance(random, 50)) await deploy(fleet);
  await cluster.scheduler.sleep(logUniform(random, 100, 8_000));
  await settled(fleet);
}

/** Overwrites the volume of a stopped replica, and returns the result. */
async function restore(fleet: Fleet, { name, spec }: Replica, { copy }: Snapshot): Promise<Volume> {
  const volume = await copy.clone();
  volume.defect = 'rolledBack';
  fleet.cluster.trace.addFault(`the volume of ${name} is restored to ${(await appliedOn(copy)).size} writes`);
  fleet.checks.restored(spec.volume, volume);
  await fleet.history.destroyed(spec.volume);
  for (const snapshot of fleet.snapshots) if (snapshot.of === spec.volume) snapshot.of = volume;
  return volume;
}

function snapshotsOf({ snapshots }: Fleet, { spec }: Replica): Snapshot[] {
  return snapshots.filter(({ of }) => of === spec.volume);
}

function subsetOf<T>({ random }: Fleet, all: readonly T[]): T[] {
  return shuffled(random, all).slice(0, 1 + random.below(Math.max(1, all.length)));
}
