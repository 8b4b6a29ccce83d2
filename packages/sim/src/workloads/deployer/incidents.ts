/**
 * Failures of zones, disks and releases, from which a fleet must recover without an operator. Each
 * stays in place until the fleet has dealt with it.
 */
import { ProgressState } from '@quorate/raft';
import { storeName, walDirectory } from '@quorate/server';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { Volume } from '../../cluster/volume.ts';
import { corruptRow, crashWithCorruptLog } from '../../faults/data-faults.ts';
import { namesOf } from '../../faults/network-faults.ts';
import type { Container } from './container.ts';
import type { Operation, OperationContext } from './operation.ts';
import { settled, sparesOf, votersOf } from './settled.ts';

export const incidents: readonly Operation[] = [
  { name: 'a zone outage', weight: 3, run: loseZone },
  { name: 'a corrupt voter', weight: 3, run: corruptVoter },
  { name: 'a corrupt quorum', run: corruptQuorum },
  { name: 'a restored volume', weight: 3, needsHealth: true, run: restoreVolume },
  { name: 'a crash loop', weight: 2, run: crashLoop },
  { name: 'a hung disk', needsHealth: true, run: hangDisk },
];

/** The ways in which the data directory of a stopped voter can go bad. */
const corruptions: Record<string, (voter: Container, context: OperationContext) => unknown> = {
  'has a corrupt log': ({ sim }, { site, random }) => crashWithCorruptLog(site.cluster, sim, random),
  'has a corrupt store': async ({ spec: { volume } }, { random }) => {
    // With a saved index, the startup would not read the row.
    await removeFiles(volume, (path) => path.startsWith(`${storeName}.index`));
    await corruptRow(volume, random);
  },
  'has lost its store': ({ spec }) => spec.volume.backends.remove(storeName),
  'has lost its log': ({ spec }) => removeFiles(spec.volume, (path) => path.startsWith(`${walDirectory}/`)),
};

/** While the other zones have a quorum, they must serve. Without zones, any one host is lost. */
async function loseZone({ site, traffic, random }: OperationContext): Promise<void> {
  const { cluster, containers, fleet } = site;
  const victim = pick(random, containers);
  const { zone } = victim.spec;
  const lost = zone === undefined ? [victim] : containers.filter(({ spec }) => spec.zone === zone);
  const others = containers.filter((container) => !lost.includes(container));
  const hasQuorum = 2 * site.checks.votersAmong(others).length > fleet.voters!;
  const isPartition = chance(random, 50);
  cluster.trace.addFault(`${namesOf(lost)} ${isPartition ? 'are cut off' : 'lose power'}`);
  const repair = isPartition ? site.partition(lost) : site.powerOff(lost);
  if (hasQuorum) await traffic.expectService(others);
  await cluster.scheduler.sleep(random.below(2 * fleet.voterGraceMs!));
  cluster.trace.addFault(`${namesOf(lost)} return`);
  repair();
}

async function corruptVoter(context: OperationContext): Promise<void> {
  const { site, traffic, random } = context;
  const voter = pick(random, votersOf(site));
  const { sim, spec } = voter;
  const [text, corrupt] = pick(random, Object.entries(corruptions));
  site.cluster.trace.addFault(`${sim.name} crashes and ${text}`);
  sim.crash('process');
  voter.suspend();
  await corrupt(voter, context);
  markCorrupt(spec.volume);
  voter.resume();
  await traffic.expectService([voter]);
  await settled(site);
  spec.volume.defect = undefined;
}

/** No quorum can confirm that the data is dispensable, so it must still be there for the repair. */
async function corruptQuorum({ site, random }: OperationContext): Promise<void> {
  const { cluster, fleet } = site;
  const victims = shuffled(random, votersOf(site)).slice(0, Math.ceil(fleet.voters! / 2) + random.below(2));
  cluster.trace.addFault(`${namesOf(victims)} crash and have corrupt logs`);
  const corrupted = victims.map(({ sim }) => crashWithCorruptLog(cluster, sim, random));
  for (const { spec } of victims) markCorrupt(spec.volume);
  await cluster.scheduler.sleep(logUniform(random, 2_000, 12_000));
  cluster.trace.addFault('the logs are repaired');
  for (const { repair } of corrupted) repair();
}

/** Only running peers can tell that a directory was rolled back, so they must have a leader. */
async function restoreVolume(context: OperationContext): Promise<void> {
  const { site, traffic, random, beforeGrowth } = context;
  const isFromBeforeGrowth = beforeGrowth !== undefined && chance(random, 70);
  const { of, snapshot } = isFromBeforeGrowth ? beforeGrowth : await takeSnapshot(context);
  await traffic.expectService(site.containers);
  const victim = site.containers.find(({ spec }) => spec.volume === of) ?? pick(random, votersOf(site));
  await site.stop(victim, { ...context.code, leaves: false });
  await traffic.expectService(site.containers);
  await site.cluster.scheduler.sleep(logUniform(random, 100, 3_000));
  site.cluster.trace.addFault(`the volume of ${victim.sim.name} is restored from a snapshot`);
  const volume = await snapshot.clone();
  volume.defect = 'rolledBack';
  site.checks.restored(victim.spec.volume, volume);
  const restored = site.create({ ...victim.spec, volume });
  // A standalone store may have been written to since, so the operator may be asked to move it.
  const isRejected = (): boolean => isFromBeforeGrowth && /\bdataDir\b/.test(restored.startError ?? '');
  await site.cluster.waitFor(() =>
    restored.db !== undefined || isRejected() ? undefined : `${restored.sim.name} to open on its restored volume`,
  );
  if (restored.db === undefined) {
    await site.destroy(restored, context.code);
    await site.ready([site.create({ address: victim.spec.address, zone: victim.spec.zone })]);
  }
  await traffic.expectService(site.containers);
  await settled(site);
  volume.defect = undefined;
}

/** Takes a snapshot of any replica's volume, after which a seat may move. */
async function takeSnapshot({ site, random, code }: OperationContext): Promise<{ of: Volume; snapshot: Volume }> {
  const original = pick(random, site.containers);
  const { volume } = original.spec;
  await site.stop(original, { ...code, leaves: false });
  const snapshot = await volume.clone();
  const restarted = site.create(original.spec);
  await settled(site);
  if (sparesOf(site).includes(restarted) || chance(random, 20)) {
    const others = votersOf(site).filter((voter) => voter !== restarted);
    await site.destroy(pick(random, others), { ...code, leaves: true });
    site.create();
    await settled(site);
  }
  return { of: volume, snapshot };
}

/** The supervisor restarts the voter before its grace period has expired. */
async function crashLoop(context: OperationContext): Promise<void> {
  const { site, random } = context;
  const { cluster, fleet } = site;
  const voter = await pickReplaceableVoter(context);
  const { sim } = voter;
  const upMsMax = logUniform(random, 10, 1_000);
  const downMs = Math.round((fleet.voterGraceMs! * (30 + random.below(50))) / 100);
  let isLooping = true;
  const loop = async (): Promise<void> => {
    while (isLooping) {
      sim.crash('process');
      voter.suspend();
      await cluster.scheduler.sleep(downMs);
      voter.resume();
      while (isLooping && sim.running === undefined) await cluster.scheduler.sleep(25);
      await cluster.scheduler.sleep(random.below(upMsMax));
    }
  };
  cluster.trace.addFault(`${sim.name} keeps crashing within ${upMsMax} ms, and restarts after ${downMs} ms`);
  cluster.spawn(loop());
  await cluster.waitFor(replacementOf(context, voter), 180_000);
  isLooping = false;
}

async function hangDisk(context: OperationContext): Promise<void> {
  const { site } = context;
  const voter = await pickReplaceableVoter(context);
  const unreplaced = replacementOf(context, voter);
  site.cluster.trace.addFault(`the disk of ${voter.sim.name} hangs`);
  const repair = site.hold(() => (voter.sim.conditions.isDiskStalled = true));
  // After a minute, the member exits. The leader can wait about as long for a snapshot transfer.
  const isReceivingSnapshot = (): boolean =>
    site.cluster.leader()?.running?.raftStatus.progress.get(voter.sim.id!)?.state === ProgressState.snapshot;
  await site.cluster.waitFor(() => (isReceivingSnapshot() ? undefined : unreplaced()), 55_000);
  repair();
}

/** Picks a voter, after adding a spare if there is none. */
async function pickReplaceableVoter({ site, random }: OperationContext): Promise<Container> {
  if (sparesOf(site).length === 0) site.create();
  await settled(site);
  return pick(random, votersOf(site));
}

/** Returns the condition that the current member of a voter has lost its seat. */
function replacementOf({ site }: OperationContext, { sim }: Container): () => string | undefined {
  const { id } = sim;
  return () => (site.checks.isMember(id) ? `a spare to replace ${sim.name}` : undefined);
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
