/**
 * Failures of hosts, zones, disks and releases, from which a fleet must recover without an operator.
 * Each stays in place until the fleet has dealt with it, so its end cannot hide a replica that is stuck.
 */
import { ProgressState } from '@quorate/raft';
import { storeName, walDirectory } from '@quorate/server';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { Volume } from '../../cluster/volume.ts';
import { corruptRow, crashWithCorruptLog } from '../../faults/data-faults.ts';
import { namesOf } from '../../faults/network-faults.ts';
import { hasWholeLog } from '../replays.ts';
import { deploy } from './deployments.ts';
import type { Fleet } from './fleet.ts';
import { votersIn } from './fleet-checks.ts';
import type { Operation } from './operation.ts';
import type { Replica } from './replica.ts';
import { settled } from './settled.ts';

export const incidents: readonly Operation[] = [
  { name: 'an outage', weight: 16, allowsResizing: true, run: loseHosts },
  { name: 'new replicas during an outage of the quorum', weight: 3, needsHealth: true, run: startDuringOutage },
  { name: 'a voter with bad data', weight: 5, run: corruptVoter },
  { name: 'a corrupt quorum', weight: 1, run: corruptQuorum },
  { name: 'a crash loop', weight: 2, run: crashLoop },
  { name: 'a hung disk', weight: 1, needsHealth: true, run: hangDisk },
];

/** Empty replicas bootstrap after listening for 1.5 s, and a few rounds of up to 2 s. */
const bootstrapMs = 6_000;

/** The ways in which the data directory of a stopped voter can go bad. */
const corruptions: Record<string, (voter: Replica) => unknown> = {
  'has a corrupt log': ({ cluster, sim, random }) => crashWithCorruptLog(cluster, sim, random),
  'has a corrupt store': async ({ spec: { volume }, random }) => {
    // With a saved index, the startup would not read the row.
    await removeFiles(volume, (path) => path.startsWith(`${storeName}.index`));
    await corruptRow(volume, random);
  },
  'has lost its store': ({ spec }) => spec.volume.backends.remove(storeName),
  'has lost its log': ({ spec }) => removeFiles(spec.volume, (path) => path.startsWith(`${walDirectory}/`)),
};

/**
 * Takes away a host or its zone. While the others have a quorum, they must serve. A long outage
 * lasts until the seats have moved, and then often through a deployment, or forever.
 */
async function loseHosts(fleet: Fleet): Promise<void> {
  const { cluster, random, options, checks, voters, replicas } = fleet;
  const victim = chance(random, 70) ? busiestVoter(fleet) : pick(random, replicas);
  const { zone } = victim.spec;
  const lost = zone !== undefined && chance(random, 50) ? replicas.filter(({ spec }) => spec.zone === zone) : [victim];
  const ids = checks.votersAmong(lost).map((voter) => checks.memberOn(voter)!.id);
  const hasQuorum = 2 * ids.length < options.voters;
  // Without pre-vote, a voter that still reaches a learner can depose each leader.
  const isPartial = lost.length === 1 && ids.length === 1 && cluster.config.preVote && chance(random, 50);
  // The victim could reach the successor of a voter that leaves, and keep its seat.
  if (isPartial) fleet.mayResize = false;
  const how = isPartial || chance(random, 50) ? 'are cut off' : 'lose power';
  const repair = fleet.takeAway(lost, how, isPartial ? voters : undefined);
  const isLong = hasQuorum && chance(random, 75);
  const checked = [hasQuorum && fleet.expectService(`while ${namesOf(lost)} are away`)];
  if (isLong && ids.length > 0 && chance(random, 70)) checked.push(addDuringOutage(fleet, ids[0]!));
  if (fleet.isHealthy && hasQuorum) checked.push(expectAtRisk(fleet, victim));
  while (isLong && fleet.replicas.length < options.voters) fleet.create();
  await Promise.all(checked);
  if (!isLong) return cluster.scheduler.sleep(random.below(2 * options.voterGraceMs)).then(repair);

  for (const id of ids)
    await fleet.waitFor(() => (checks.isMember(id) ? `a spare to replace ${namesOf(lost)}` : undefined));
  await fleet.waitFor(() => (votersIn(checks.members).length < options.voters ? 'a promotion' : undefined));
  await fleet.expectService(`after ${namesOf(lost)} were replaced`);
  // A replica that reaches the new voters can get another seat.
  if (isPartial) return repair();
  if (chance(random, 50)) {
    await settled(fleet);
    await deploy(fleet);
  }
  if (chance(random, 30)) for (const replica of lost) fleet.discard(replica);
  repair();
}

/** Adds a replica as soon as a voter is gone, as an orchestrator does. */
async function addDuringOutage(fleet: Fleet, awayId: bigint): Promise<void> {
  const added = fleet.create();
  await fleet.ready([added]);
  if (fleet.isHealthy && fleet.options.voters === 3 && fleet.checks.isMember(awayId))
    throw new Error(`${added.name} opened with an empty disk while a voter was away`);
}

async function expectAtRisk({ cluster, random, replicas }: Fleet, away: Replica): Promise<void> {
  const { db, name } = pick(
    random,
    replicas.filter((replica) => replica.db !== undefined),
  );
  const fetched = db!.cluster.fleetStatus().catch(() => undefined);
  const status = await cluster.within(1_000, fetched);
  if (status === undefined || 'error' in status || status.seats > 3 || !status.canLoseVoter) return;
  if (status.replicas.some(({ peerURLs, role }) => peerURLs.includes(away.sim.url) && role === 'voter'))
    throw new Error(`${name} reports that a voter may be stopped while ${away.name} is away`);
}

/** Returns the voter with the most connections of spares, not counting each replica's reports to the leader. */
function busiestVoter({ cluster, random, replicas, voters, site }: Fleet): Replica {
  const loadOf = ({ sim }: Replica): number =>
    (site.ports.get(sim.url)?.connectionCount ?? 0) - (sim === cluster.leader() ? replicas.length - 1 : 0);
  return shuffled(random, voters).sort((a, b) => loadOf(b) - loadOf(a))[0]!;
}

/** The name in `join` resolves only to running hosts, of which one belongs to the cluster. */
async function startDuringOutage(fleet: Fleet): Promise<void> {
  const { cluster, random, options, listed } = fleet;
  const voter = await pickReplaceableVoter(fleet);
  const survivor = chance(random, 80) ? pick(random, fleet.spares) : voter;
  const repair = fleet.takeAway(
    fleet.replicas.filter((replica) => replica !== survivor),
    'lose power',
  );
  if (chance(random, 30)) survivor.losePower();
  fleet.listed = () => fleet.replicas;
  // The lowest names become the initial voters, so these hosts would not need the survivor.
  const added = Array.from({ length: options.voters }, (_, i) => fleet.create({ address: `a0${i}` }));
  await cluster.scheduler.sleep(bootstrapMs);
  const opened = added.find(({ openedMs }) => openedMs !== undefined);
  if (opened !== undefined) throw new Error(`${opened.name} opened while the quorum was down`);
  for (const replica of added) fleet.discard(replica);
  fleet.listed = listed;
  repair();
}

async function corruptVoter(fleet: Fleet): Promise<void> {
  const voter = pick(fleet.random, fleet.voters);
  const [text, corrupt] = pick(fleet.random, Object.entries(corruptions));
  fleet.cluster.trace.addFault(`${voter.name} crashes and ${text}`);
  voter.suspend();
  await corrupt(voter);
  markCorrupt(voter.spec.volume);
  voter.resume();
}

/** No quorum can confirm that the data is dispensable, so stores must be rebuilt in place, and logs kept for the repair. */
async function corruptQuorum({ cluster, random, options, voters }: Fleet): Promise<void> {
  const victims = shuffled(random, voters).slice(0, Math.ceil(options.voters / 2) + random.below(2));
  for (const victim of victims) victim.suspend();
  const hasCorruptStores = (await Promise.all(victims.map(canReplayLog))).every(Boolean) && chance(random, 70);
  cluster.trace.addFault(`${namesOf(victims)} crash and have corrupt ${hasCorruptStores ? 'stores' : 'logs'}`);
  if (hasCorruptStores) await Promise.all(victims.map(corruptions['has a corrupt store']!));
  const corrupted = hasCorruptStores ? [] : victims.map(({ sim }) => crashWithCorruptLog(cluster, sim, random));
  for (const { spec } of victims) markCorrupt(spec.volume);
  for (const victim of victims) victim.resume();
  await cluster.scheduler.sleep(logUniform(random, 2_000, 12_000));
  cluster.trace.addFault('the logs are repaired');
  for (const { repair } of corrupted) repair();
}

async function canReplayLog({ spec: { volume } }: Replica): Promise<boolean> {
  return (await hasWholeLog(volume)) && !(await volume.backends.exists('db.damaged'));
}

/** The supervisor restarts the voter before its grace period has expired. */
async function crashLoop(fleet: Fleet): Promise<void> {
  const { cluster, random, options } = fleet;
  const voter = await pickReplaceableVoter(fleet);
  const unreplaced = replacementOf(fleet, voter);
  const upMsMax = logUniform(random, 10, 1_000);
  const downMs = Math.round((options.voterGraceMs * (30 + random.below(50))) / 100);
  const loop = async (): Promise<void> => {
    while (unreplaced() !== undefined) {
      voter.suspend();
      await cluster.scheduler.sleep(downMs);
      voter.resume();
      while (unreplaced() !== undefined && voter.sim.running === undefined) await cluster.scheduler.sleep(25);
      await cluster.scheduler.sleep(random.below(upMsMax));
    }
  };
  cluster.trace.addFault(`${voter.name} keeps crashing within ${upMsMax} ms, and restarts after ${downMs} ms`);
  await Promise.all([loop(), fleet.waitFor(unreplaced, 180_000)]);
}

async function hangDisk(fleet: Fleet): Promise<void> {
  const { cluster, injector } = fleet.context;
  const voter = await pickReplaceableVoter(fleet);
  const unreplaced = replacementOf(fleet, voter);
  cluster.trace.addFault(`the disk of ${voter.name} hangs`);
  const repair = injector.keep(() => (voter.sim.conditions.isDiskStalled = true));
  // After a minute, the member exits. The leader can wait about as long for a snapshot transfer.
  const isReceivingSnapshot = (): boolean =>
    cluster.leader()?.running?.raftStatus.progress.get(voter.sim.id!)?.state === ProgressState.snapshot;
  await cluster.waitFor(() => (isReceivingSnapshot() ? undefined : unreplaced()), 55_000);
  repair();
}

/** Picks a voter, after adding a spare if there is none. */
async function pickReplaceableVoter(fleet: Fleet): Promise<Replica> {
  if (fleet.spares.length === 0) fleet.create();
  await settled(fleet);
  return pick(fleet.random, fleet.voters);
}

/** Returns the condition that the current member of a voter has lost its seat. */
function replacementOf({ checks }: Fleet, { name, sim: { id } }: Replica): () => string | undefined {
  return () => (checks.isMember(id) ? `a spare to replace ${name}` : undefined);
}

/** Lets the replica exit with a CorruptionError for as long as it cannot reach a quorum. */
function markCorrupt(volume: Volume): void {
  volume.defect = 'corrupt';
  volume.corruptFile = undefined;
}

async function removeFiles({ disk }: Volume, matches: (path: string) => boolean): Promise<void> {
  for (const path of [...disk.contents().keys()].filter(matches)) await disk.remove(path);
  for (const directory of ['.', walDirectory]) await disk.syncDirectory(directory);
}
