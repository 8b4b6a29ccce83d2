/**
 * A period in which a fleet may have several histories. It starts with a restore or a forced
 * recovery, and ends when one history has prevailed, with no more help than the manual describes.
 */
import { restoreBackup } from '@quorate/backup';
import { type CrashPointName, MemoryDisk, silentLogger } from '@quorate/base';
import type { LiveMap } from '@quorate/client';
import { standalonePeerUrl, startMember } from '@quorate/formation';
import { standaloneTransport } from '@quorate/quorate/internal';
import { type Member, type MemberConfig, memberDefaults, StartError } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { epochMs, HostClock } from '../../cluster/host-clock.ts';
import { assertNoViolations } from '../../cluster/sim-cluster.ts';
import type { Program, ProgramHost } from '../../cluster/sim-member.ts';
import { Volume } from '../../cluster/volume.ts';
import type { EmbeddedHandle } from '../topology/hosted-app.ts';
import type { Fleet } from './fleet.ts';
import { appliedOn, listsOwnMember, recordsOf, storedOn } from './history-checks.ts';
import type { Replica } from './replica.ts';
import { unsettled } from './settled.ts';

/** Covers 10 s until two sides meet, 20 s until a replica gives up, and several handovers. */
const patienceMs = 60_000;
const interventionsMax = 4;
/** A map whose watch is idle notices a replaced store only after a minute. */
const reloadMsMax = 90_000;
/** Simulations start before 2026, which a recovery takes for a wrong clock. This moves the operator's clock to 2027. */
export const operatorOffsetMs: number = Date.UTC(2027, 0) - epochMs;
const procedureText = /docs\/\S+\.md|\b(?:move|empty)\b.*\b(?:directory|dataDir)\b/is;

/** Suspends the checks that assume one history. Only the `stale` replicas may stop, or lose the writes that they accept. */
export function fork(fleet: Fleet, stale: readonly Replica[] | 'all'): void {
  const { cluster, history, site } = fleet;
  fleet.isStale = stale === 'all';
  for (const replica of stale === 'all' ? site.hosts : stale) replica.isStale = true;
  // Several seats move in a row, and a watch is not promised to survive.
  fleet.isHealthy = false;
  fleet.cancelWatches();
  cluster.network.isForked = history.mayDiffer = true;
  cluster.spawn(history.watch());
}

/** Waits until one history has prevailed, and resumes all checks with it. */
export async function reunite(fleet: Fleet): Promise<void> {
  const { cluster, checks, site } = fleet;
  await cluster.waitFor(() => (fleet.context.injector.isInjecting ? 'faults' : undefined), Number.POSITIVE_INFINITY);
  for (let count = 0; ; count++) {
    for (const replica of fleet.replicas) replica.exitError = undefined;
    const endMs = cluster.scheduler.nowMs + patienceMs;
    const before = new Set(site.apps.map(({ handle }) => handle && site.lastWrites.get(handle)));
    while (cluster.scheduler.nowMs < endMs && disunity(fleet, before)) await cluster.scheduler.sleep(250);
    const missing = disunity(fleet, before);
    if (missing === undefined) break;
    if (count === interventionsMax || !(await followManual(fleet)))
      throw new Error(`timed out waiting for ${missing}, and no error names a procedure that helps`);
  }
  cluster.scheduler.report(fleet.history.divergence());
  const newest = fleet.voters.map(({ sim }) => sim.running!).sort((a, b) => b.appliedIndex - a.appliedIndex)[0]!;
  cluster.truth.restart(newest.state.store.currentRevision, recordsOf(newest));
  checks.reunited(newest);
  cluster.network.endFork();
  cluster.trace.addFault('one history has prevailed');
  for (const one of [fleet, ...site.hosts]) one.isStale = false;
  site.revisionFloor = 0;
  assertNoViolations(await fleet.history.lostWrites());
}

/** Steps 1 and 2 of a recovery from one voter: stops it, and runs kvd with `--force-new-cluster` until that is ready. */
export async function forceNewCluster(fleet: Fleet, survivor: Replica): Promise<void> {
  fleet.history.mayDiffer = true;
  await fleet.stop(survivor, { leaves: false });
  await runForcedKvd(fleet, survivor, { wallOffsetMs: operatorOffsetMs });
}

export interface ForcedRun {
  readonly settings?: Partial<MemberConfig>;
  /** Cuts the power at this hit of a crash point, unless the member is ready before that. */
  readonly point?: readonly [CrashPointName, number] | undefined;
  readonly wallOffsetMs?: number;
  readonly onReady?: (member: Member) => Promise<void>;
}

/** Runs kvd with `--force-new-cluster` on the volume of a stopped replica, and stops it once it is ready. */
export async function runForcedKvd(
  { cluster }: Fleet,
  survivor: Replica,
  { settings, point, wallOffsetMs = 0, onReady }: ForcedRun = {},
): Promise<void> {
  const config = { ...cluster.configOf('default', standalonePeerUrl), forceNewCluster: true, ...settings };
  const run = async (host: ProgramHost): Promise<void> => {
    if (point !== undefined) sim.arm(...point, 'power');
    const member = await startMember(config, { ...host.runtime(), peers: standaloneTransport(), onChanges() {} });
    await member.published();
    sim.disarm();
    await onReady?.(member);
    await member.stop();
  };
  let failure: unknown;
  const program = (host: ProgramHost): Program => {
    const exit = (error?: unknown): void => {
      // A crash point throws in a process that is already dead.
      if (!sim.alive) return;
      failure = error;
      sim.crash('process');
    };
    cluster.spawn(run(host).then(exit, exit));
    return { stop: () => Promise.resolve() };
  };
  const sim = cluster.createMember(config, { program });
  sim.volume = survivor.spec.volume;
  sim.clock.wallOffsetMs = wallOffsetMs;
  cluster.trace.addFault(`kvd runs with --force-new-cluster on the volume of ${survivor.name}`);
  sim.start();
  await cluster.waitFor(() => (sim.alive ? 'kvd to force a new cluster' : undefined));
  if (failure !== undefined) throw failure;
}

/** Saves a snapshot in the process that owns the replica's directory. */
export function backUp({ apps }: Replica): Promise<Buffer[]> {
  const { db, process: simProcess } = apps.find(({ holdsLock }) => holdsLock)!.handle!;
  const save = async (): Promise<Buffer[]> => {
    const blobs: Buffer[] = [];
    for await (const { blob } of db.maintenance.snapshot()) blobs.push(Buffer.from(blob));
    return blobs;
  };
  return new Promise((resolve) => simProcess.guard(() => resolve(save()))());
}

/** Runs `kvctl snapshot restore` for a single member, with the default bump. */
export async function restoredVolume(
  { cluster, random }: Fleet,
  backup: readonly Buffer[],
  peerUrl: string = standalonePeerUrl,
  wallOffsetMs: number = operatorOffsetMs,
): Promise<Volume> {
  const volume = new Volume();
  const file = await new MemoryDisk().create('backup.db');
  await file.writeAndSync(0, backup);
  await restoreBackup({
    file,
    disk: volume.disk,
    backends: volume.backends,
    clock: Object.assign(new HostClock(cluster.scheduler), { wallOffsetMs }).forProcess((fn) => fn),
    random,
    logger: silentLogger,
    checksum: crc32c,
    name: 'default',
    members: [{ name: 'default', peerUrls: [peerUrl] }],
    clusterToken: memberDefaults.initialClusterToken,
    skipHashCheck: false,
  });
  return volume;
}

/** Recovers from the replica whose store has the most writes. Resolves to false if none has any. */
export async function recoverFromBest(fleet: Fleet): Promise<boolean> {
  const { replicas, site } = fleet;
  const sizes = await Promise.all(replicas.map(async ({ spec }) => (await appliedOn(spec.volume)).size));
  const survivor = replicas[sizes.indexOf(Math.max(1, ...sizes))];
  if (survivor === undefined) return false;
  const kept = await storedOn(survivor.spec.volume);
  site.keepOnly((key) => kept.has(key));
  try {
    await forceNewCluster(fleet, survivor);
    fleet.create(survivor.spec);
  } catch (error) {
    // The volume may be a snapshot of a member that was joining or leaving.
    if (!(error instanceof StartError) || (await listsOwnMember(survivor.spec.volume))) throw error;
    site.keepOnly(() => false);
    fleet.create({ ...survivor.spec, volume: new Volume() });
  }
  return true;
}

/** Opens a map in each process. The returned function requires that each has failed, or matches the store. */
export function followEverywhere({ cluster, site }: Fleet): () => Promise<void> {
  const { truth } = cluster;
  const maps = new Map<EmbeddedHandle, LiveMap<string>>();
  for (const handle of site.apps.flatMap((app) => app.handle ?? [])) {
    const follow = async (): Promise<unknown> => maps.set(handle, await handle.db.text.follow('fleet/'));
    // A map that fails to open has no state to go stale.
    handle.process.guard(() => void follow().catch(() => {}))();
  }
  return async () => {
    const expected = truth.under('fleet/', truth.lastRevision).map(([key]) => key);
    for (const [{ id, isClosing }, map] of maps) {
      const wrongKey = (): string | undefined => {
        if (isClosing() || map.done.aborted) return undefined;
        const keys = new Set([...map.keys()].map((key) => key.replace(/^(?:fleet\/)?/, 'fleet/')));
        return expected.find((key) => !keys.has(key)) ?? [...keys].find((key) => !truth.at(key, truth.lastRevision));
      };
      await cluster.waitFor(() => wrongKey()?.replace(/^/, `the map of ${id} to fail or be right about `), reloadMsMax);
      map.close();
    }
  };
}

/** Names what is missing for one history. Each process must have made a write that is not in `before`. */
function disunity(fleet: Fleet, before: ReadonlySet<string | undefined>): string | undefined {
  const missing = unsettled(fleet);
  if (missing !== undefined) return missing;
  const { voters, site, cluster } = fleet;
  const members = voters.map(({ sim }) => sim.running!);
  const hasLeader = cluster.leaderOf(voters.map(({ sim }) => sim)) !== undefined;
  if (!hasLeader || members.some(({ state }) => state.applyLoop.isWithinEntry))
    return 'the voters to follow one leader';
  const stores = members.map((member) => new Set(recordsOf(member).map(({ key }) => String(key))));
  const isReplicated = (key: string | undefined): boolean => !before.has(key) && stores.every((keys) => keys.has(key!));
  const app = site.apps.find(({ handle }) => !isReplicated(site.lastWrites.get(handle!)));
  return app && `a write of ${app.name} to reach all voters`;
}

/** Does what the manual says about a fleet that has not healed. Resolves to false if nothing applies. */
async function followManual(fleet: Fleet): Promise<boolean> {
  const { replicas, cluster } = fleet;
  const leaders = replicas.filter(({ sim }) => sim.running?.leadership.isLeader === true);
  // Only a fork of which neither side must prevail can cost the quorum, or leave two that serve.
  if (fleet.isStale && leaders.length === 0 && (await recoverFromBest(fleet))) return true;
  const isDispensable = ({ sim, apps, exitError = '' }: Replica): boolean => {
    if (fleet.isStale && !sim.running?.leadership.leader && apps.some((app) => app.hasFoundForeignLeader)) return true;
    const leader = sim.running?.leadership.leader;
    const followsRival = leaders.slice(1).some((rival) => rival.sim.id === leader);
    return procedureText.test(exitError) || (fleet.isStale && (leaders.length === 0 || followsRival));
  };
  const dispensable = replicas.filter(isDispensable);
  if (leaders.length !== 1 && fleet.isStale) fleet.site.keepOnly(() => false);
  await Promise.all(dispensable.map((replica) => fleet.stop(replica, { leaves: false })));
  for (const { name, spec } of dispensable) {
    cluster.trace.addFault(`the operator moves the directory of ${name} aside`);
    fleet.create({ ...spec, volume: new Volume() });
  }
  return dispensable.length > 0;
}
