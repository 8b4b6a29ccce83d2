/**
 * Initializes or recovers a member's data directory. The first startup writes the initial
 * configuration to a new log, or leaves the log empty if the member joins a running cluster. If it
 * crashes, the next startup resumes it.
 *
 * The member refuses to start, without changing anything, unless the store and the log are
 * consistent:
 * - The store is not ahead of the log, because every applied entry was durable first.
 * - The store is not older than the start of the log, unless a received snapshot awaits
 *   installation.
 * - A store with data has a log, and the log belongs to this member.
 */

import { MembershipStore, readConsistentIndex, release } from '@quorate/apply';
import { assertKnownFileFormat, type Backend, type OpenScan } from '@quorate/backend';
import { type ClusterId, CorruptionError, formatId, type MemberId, randomId } from '@quorate/base';
import { IndexRestore, type SavedIndex } from '@quorate/mvcc';
import {
  ConfChange,
  ConfChangeType,
  ConfState,
  type Entry,
  EntryType,
  type HardState,
  InternalRaftRequest,
  MemberAttributesSet,
  MemberRecord,
} from '@quorate/proto';
import { Wal, type WalOptions, type WalRecovery } from '@quorate/wal';
import { corruptionMarkerName, hasCorruptionMarker, removeCorruptionMarker } from '../common/corruption-marker.ts';
import { StaleDataError } from '../common/data-faults.ts';
import { StartError } from '../common/start-error.ts';
import type { InitialMember, MemberConfig } from '../config.ts';
import type { RecoveredLog } from '../consensus/consensus.ts';
import { discover, type NewMember } from '../discovery/discover.ts';
import { readDiscoveryFile, removeDiscoveryFile } from '../discovery/discovery-file.ts';
import type { FleetHost } from '../discovery/fleet-host.ts';
import { nextEpoch, unknownEpoch } from '../membership/epoch.ts';
import { computeClusterId, computeMemberId, isBootstrappedBy } from '../membership/member-ids.ts';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { Snapshotter, storeName } from '../snapshots/snapshotter.ts';
import { type FoundIndex, fits, takeIndexFile } from '../state/index-file.ts';
import {
  checkDirectoryWithoutData,
  checkMemberDirectory,
  latestLineage,
  type StoredMember,
} from './directory-check.ts';
import { storedIndexOf } from './evidence.ts';
import { type ForceNewClusterOptions, forceNewCluster } from './force-new-cluster.ts';
import { checkPeersBeforeBootstrap, findCluster, ownMemberOrThrow } from './join.ts';
import { rebuildStore } from './rebuild.ts';
import { finishRetirement, retire } from './retirement.ts';
import { readSeatFile, removeSeatFile, type SeatRecord, writeSeatFile } from './seat-file.ts';

export const walDirectory = 'wal';

/** The recovered log and store, ready for Raft and the state machine. */
export interface Booted extends RecoveredLog {
  readonly backend: Backend;
  /**
   * Key index for {@link backend}, possibly only up to some revision. The state machine consumes it
   * once, when it opens.
   */
  knownIndex?: IndexRestore | SavedIndex | undefined;
  /** Whether this startup created the data. */
  readonly created: boolean;
  /** What the member of a fleet's replica last knew about its cluster. */
  seat?: SeatRecord | undefined;
}

/**
 * Recovers the data directory, or initializes it on the first startup. `onWalFailure` also reports
 * the log's background writes, which no caller awaits.
 */
export async function boot(
  config: MemberConfig,
  runtime: Runtime,
  onWalFailure: (error: unknown) => void,
  fleet?: FleetHost,
): Promise<Booted> {
  const walOptions = { ...walOptionsOf(config, runtime), onFailure: onWalFailure };
  if (config.discovery?.fleet !== undefined) await finishRetirement(runtime, walDirectory);
  const restarted = (await Wal.exists(walOptions)) ? await bootFromData(config, runtime, walOptions) : undefined;
  const booted = restarted ?? (await createMember(config, runtime, walOptions, fleet));
  await removeDiscoveryFile(runtime.disk);
  if (fleet !== undefined) booted.seat = await readSeatFile(runtime.disk, booted.identity);
  return booted;
}

/** Resolves with undefined if the data was a copy, and has been set aside. */
async function bootFromData(
  config: MemberConfig,
  runtime: Runtime,
  walOptions: WalOptions,
): Promise<Booted | undefined> {
  if (await mustRebuild(config, runtime)) await rebuild(await withPeers(config, runtime), runtime, walOptions);
  const initialMembers = (await readDiscoveryFile(runtime.disk))?.promised?.founding.founders;
  if (initialMembers === undefined) return restartMember(config, runtime, walOptions);
  // The previous process crashed while bootstrapping a cluster with these members.
  return restartMember({ ...config, initialCluster: initialMembers, initialClusterState: 'new' }, runtime, walOptions);
}

/** Returns the IDs of the initial members by name, in configuration order. */
export function initialMemberIds(config: MemberConfig): Map<string, MemberId> {
  return new Map(
    config.initialCluster.map((member) => [member.name, computeMemberId(member.peerUrls, config.initialClusterToken)]),
  );
}

function walOptionsOf(config: MemberConfig, runtime: Runtime): WalOptions {
  const { disk, clock, random, logger, meter, crash } = runtime;
  return {
    disk,
    directory: walDirectory,
    clock,
    random,
    logger,
    meter,
    crash,
    segmentSizeBytes: config.walSegmentBytes,
  };
}

async function createMember(
  config: MemberConfig,
  runtime: Runtime,
  walOptions: WalOptions,
  fleet: FleetHost | undefined,
): Promise<Booted> {
  await checkDirectoryWithoutData(config, runtime);
  await refuseOrphanStore(runtime);
  await removeSeatFile(runtime.disk);
  const { identity, founders: initialMembers } =
    config.discovery === undefined ? await firstStart(config, runtime) : await discover(config, runtime, fleet);
  const { memberId, clusterId } = identity;
  if (fleet !== undefined) await carryOverCluster(runtime, identity);
  runtime.crash.hit('bootstrapBeforeWal');
  const wal = await Wal.create(walOptions, identity);
  // A joining member starts empty and receives the log or a snapshot from the leader.
  const { entries, hardState } =
    initialMembers === undefined
      ? emptyLog
      : initialLog(initialMembers, initialMemberIds({ ...config, initialCluster: initialMembers }));
  if (entries.length > 0) {
    wal.append(hardState, entries);
    await wal.sync();
  }
  runtime.crash.hit('bootstrapAfterWal');
  const backend = await runtime.backends.open(storeName);
  runtime.crash.hit('bootstrapAfterBackend');
  runtime.logger.info('created a new member', { member: formatId(memberId), cluster: formatId(clusterId) });
  return {
    identity,
    wal,
    backend,
    logStart: { index: 0, term: 0 },
    entries,
    hardState,
    confState: ConfState.create(),
    appliedIndex: 0,
    created: true,
  };
}

/** Keeps what a spare knew about its cluster, because its log will not say that until it has caught up. */
async function carryOverCluster({ disk }: Runtime, identity: PeerIdentity): Promise<void> {
  const { epoch = unknownEpoch, knownMembers: members = [] } = (await readDiscoveryFile(disk)) ?? {};
  await writeSeatFile(disk, { ...identity, epoch, members });
}

/**
 * Derives a new member's identity from the static configuration, after checking it with the peers.
 */
async function firstStart(config: MemberConfig, runtime: Runtime): Promise<NewMember> {
  refuseUnusableCertificate(config, runtime);
  const joins = config.initialClusterState === 'existing';
  const ids = joins ? await findCluster(config, runtime) : await bootstrapIds(config, runtime);
  const identity = { ...ids, incarnation: randomId(runtime.random) };
  return { identity, founders: joins ? undefined : config.initialCluster };
}

/** A member that does not depend on TLS connections to peers can work with such a certificate. */
function refuseUnusableCertificate({ initialCluster }: MemberConfig, { peers }: Runtime): void {
  const urls = initialCluster.flatMap(({ peerUrls }) => peerUrls);
  if (initialCluster.length < 2 || !urls.every((url) => url.startsWith('https:'))) return;
  const problem = peers.certificateProblem?.();
  if (problem !== undefined) throw new StartError(`peers would reject this member's certificate: ${problem}`);
}

const emptyLog: { readonly entries: Entry[]; readonly hardState: HardState } = {
  entries: [],
  hardState: { term: 0, vote: 0n, commit: 0 },
};

/**
 * Computes an initial member's IDs from the configuration. Rejects with StartError if it is invalid
 * or conflicts with what the peers report.
 */
async function bootstrapIds(
  config: MemberConfig,
  runtime: Runtime,
): Promise<Pick<PeerIdentity, 'clusterId' | 'memberId'>> {
  const own = ownMemberOrThrow(config);
  const ids = initialMemberIds(config);
  if (new Set(ids.values()).size !== ids.size)
    throw new StartError('two members of the initial cluster have the same URLs');
  const identity = { clusterId: computeClusterId([...ids.values()]), memberId: ids.get(own.name)! };
  await checkPeersBeforeBootstrap(config, runtime, identity);
  return identity;
}

/**
 * Refuses to start if the store has data but the log is missing, because acknowledged writes may
 * have been lost with it.
 */
async function refuseOrphanStore(runtime: Runtime): Promise<void> {
  if (!(await runtime.backends.exists(storeName))) return;
  const backend = await runtime.backends.open(storeName);
  let index: number;
  try {
    index = readConsistentIndex(backend).index;
  } finally {
    await backend.close();
  }
  if (index > 0) {
    throw new StaleDataError(
      `the data directory has a store (at index ${index}) but no write-ahead log; if the log is in another directory, set ` +
        '--wal-dir as before',
      'incomplete',
    );
  }
}

/**
 * Builds the first, already committed log entries, which are identical on all initial members. If
 * the members agreed on incarnations, these are recorded too, so that no other data directory is
 * ever accepted under their IDs.
 */
function initialLog(
  members: readonly InitialMember[],
  ids: ReadonlyMap<string, MemberId>,
): { entries: Entry[]; hardState: HardState } {
  const sorted = [...members].sort((a, b) => (ids.get(a.name)! < ids.get(b.name)! ? -1 : 1));
  const entries: Entry[] = sorted.map((member, i) => {
    const id = ids.get(member.name)!;
    const record = MemberRecord.create({ id, name: '', peerUrls: [...member.peerUrls] });
    const change = ConfChange.create({
      type: ConfChangeType.CONF_CHANGE_ADD_NODE,
      nodeId: id,
      context: MemberRecord.encode(record),
    });
    return { term: 1, index: i + 1, type: EntryType.ENTRY_CONF_CHANGE, data: ConfChange.encode(change) };
  });
  for (const { name, incarnation } of sorted) {
    if (incarnation === undefined) continue;
    const memberAttributesSet = MemberAttributesSet.create({ memberId: ids.get(name)!, name, incarnation });
    const data = InternalRaftRequest.encode(InternalRaftRequest.create({ memberAttributesSet }));
    entries.push({ term: 1, index: entries.length + 1, type: EntryType.ENTRY_NORMAL, data });
  }
  return { entries, hardState: { term: 1, vote: 0n, commit: entries.length } };
}

/**
 * Returns whether to rebuild the store. Throws CorruptionError if it is marked as corrupt and no
 * rebuild was requested. Throws UnsupportedError instead if a later version wrote the store,
 * because the marker may only mean that an older version could not read it.
 */
async function mustRebuild({ rebuildStore: when }: MemberConfig, { backends, disk }: Runtime): Promise<boolean> {
  if (when === 'yes') return true;
  if (!(await hasCorruptionMarker(disk))) return false;
  if (await disk.exists(storeName)) {
    const file = await disk.open(storeName, { write: false });
    await assertKnownFileFormat(file).finally(() => file.close());
  }
  if (when === 'damaged') return true;
  if (await backends.exists(storeName))
    throw new CorruptionError('backend', 'the store is marked as corrupt', { note: corruptionMarkerName });
  // The marker was about a store that has been moved aside.
  await removeCorruptionMarker(disk);
  return false;
}

/** Adds the discovered peer URLs as sources for the rebuild. */
async function withPeers(config: MemberConfig, { findPeers }: Runtime): Promise<MemberConfig> {
  const urls = (await findPeers?.()) ?? [];
  return {
    ...config,
    initialCluster: [...config.initialCluster, ...urls.map((url) => ({ name: url, peerUrls: [url] }))],
  };
}

async function rebuild(config: MemberConfig, runtime: Runtime, walOptions: WalOptions): Promise<void> {
  const storedIndex = await storedIndexOf(runtime);
  const { wal, recovery } = await Wal.open(walOptions);
  try {
    await rebuildStore({ config, runtime, wal, recovery, storedIndex });
  } finally {
    await wal.close();
  }
}

async function restartMember(
  config: MemberConfig,
  runtime: Runtime,
  walOptions: WalOptions,
): Promise<Booted | undefined> {
  const found = await takeIndexFile(runtime);
  const allRows = new IndexRestore(runtime.checksum);
  const reading = found === undefined ? { visitor: allRows } : { wantedFrom: found.index.firstRowToRead };
  const store = await openStore(runtime, reading);
  try {
    return await restartOn(store, found ?? allRows, { config, runtime, walOptions });
  } catch (error) {
    await store?.close();
    throw error;
  }
}

/** Opens the store if it exists. */
async function openStore({ backends }: Runtime, reading: OpenScan): Promise<Backend | undefined> {
  return (await backends.exists(storeName)) ? backends.open(storeName, reading) : undefined;
}

/** Returns undefined if the saved index belongs to another store or predates a later compaction. */
function indexFor(
  backend: Backend,
  known: IndexRestore | FoundIndex,
  incarnation: bigint,
): IndexRestore | SavedIndex | undefined {
  if (known instanceof IndexRestore) return known;
  return fits(known, backend, incarnation) ? known.index : undefined;
}

interface Restart {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly walOptions: WalOptions;
}

/**
 * Recovers the log for an open `store`, if any. Closes the store if a received snapshot replaces
 * it.
 */
async function restartOn(
  store: Backend | undefined,
  known: IndexRestore | FoundIndex,
  { config, runtime, walOptions }: Restart,
): Promise<Booted | undefined> {
  const stored = store === undefined ? 0 : readConsistentIndex(store).index;
  // This snapshotter receives nothing, so the cluster ID is irrelevant.
  const snapshotter = new Snapshotter({ ...runtime, clusterId: 0n, pause: () => Promise.resolve() });
  const received = await snapshotter.receivedIndex();
  // A partial snapshot may have filled the disk, and opening the log needs free space.
  if (received === undefined) await snapshotter.discardReceived();
  const { version } = runtime.release ?? release;
  const membership = store && MembershipStore.open(store, version);
  const { wal, recovery } = await Wal.open(walOptions, { committedAtLeast: stored });
  const { metadata, snapshot } = recovery;
  const clusterId: ClusterId = metadata.clusterId;
  const logStart = { index: snapshot?.index ?? 0, term: snapshot?.term ?? 0 };
  const data = {
    identity: metadata,
    members: membership?.records() ?? [],
    removedIds: membership?.removedIds() ?? [],
    appliedIndex: stored,
    logStart: logStart.index,
    entries: recovery.entries,
  };
  const verdict = await checkMemberDirectory(data, config, runtime).catch(async (error: unknown) => {
    await wal.close();
    throw error;
  });
  if (verdict === 'retire') {
    await wal.close();
    await store?.close();
    await retire(runtime, walDirectory, { clusterId, retiredData: 'keep' });
    return undefined;
  }
  const isReplaced = received === logStart.index && stored < logStart.index;
  const misfit = misfitOf({
    appliedIndex: isReplaced ? received : stored,
    lastIndex: recovery.entries.at(-1)?.index ?? logStart.index,
    logStart: logStart.index,
  });
  if (misfit !== undefined) {
    await wal.close();
    throw misfit;
  }
  if (isReplaced) {
    runtime.logger.info('finishing the installation of a received snapshot', { index: received });
    await store?.close();
    await snapshotter.swap(received);
  } else if (received !== undefined) await snapshotter.discardReceived();
  const backend = isReplaced || store === undefined ? await runtime.backends.open(storeName) : store;
  const { index: appliedIndex, confState } = readConsistentIndex(backend);
  const proposal = await resumeBootstrap(config, wal, recovery, clusterId);
  const before = { ...(proposal ?? recovery), appliedIndex, confState };
  const { entries, hardState } = config.forceNewCluster
    ? await forceNewEpoch({ ...before, wal }, data, runtime)
    : before;
  const lastIndex = entries.at(-1)?.index ?? logStart.index;
  runtime.logger.info('restarting a member', {
    member: formatId(metadata.memberId),
    cluster: formatId(clusterId),
    applied: appliedIndex,
    commit: hardState.commit,
    last: lastIndex,
  });
  return {
    identity: metadata,
    wal,
    backend,
    knownIndex: isReplaced ? undefined : indexFor(backend, known, metadata.incarnation),
    logStart,
    entries,
    // The store may be ahead of the logged commit index, which is never synced on its own.
    hardState: { ...hardState, commit: Math.max(hardState.commit, appliedIndex) },
    confState,
    appliedIndex,
    created: false,
  };
}

/** Forces a new cluster, whose epoch is above any that the directory has heard of. */
async function forceNewEpoch(
  log: Omit<ForceNewClusterOptions, 'memberId' | 'epoch' | 'logger'>,
  stored: StoredMember,
  { clock, disk, logger }: Runtime,
): ReturnType<typeof forceNewCluster> {
  const { identity } = stored;
  const seat = await readSeatFile(disk, identity);
  const epoch = nextEpoch(Math.max(latestLineage(stored).epoch, seat?.epoch ?? unknownEpoch), clock.wallMs());
  const forced = await forceNewCluster({ ...log, memberId: identity.memberId, epoch, logger });
  if (seat !== undefined) await writeSeatFile(disk, { ...identity, epoch, members: [] });
  return forced;
}

/**
 * Resumes a first startup that crashed after creating the log but before writing the initial
 * configuration.
 */
async function resumeBootstrap(
  config: MemberConfig,
  wal: Wal,
  recovery: WalRecovery,
  clusterId: ClusterId,
): Promise<{ entries: Entry[]; hardState: HardState } | undefined> {
  if (recovery.entries.length > 0 || recovery.hardState.term > 0 || recovery.snapshot !== undefined) return undefined;
  const { initialCluster, initialClusterState, initialClusterToken } = config;
  if (initialClusterState === 'existing' || !isBootstrappedBy(clusterId, initialCluster, initialClusterToken))
    return undefined;
  const log = initialLog(initialCluster, initialMemberIds(config));
  wal.append(log.hardState, log.entries);
  await wal.sync();
  return log;
}

function misfitOf(at: { appliedIndex: number; lastIndex: number; logStart: number }): CorruptionError | undefined {
  if (at.appliedIndex > at.lastIndex) {
    return new CorruptionError(
      'wal',
      'the store is ahead of the write-ahead log: the log is missing committed entries',
      at,
    );
  }
  if (at.appliedIndex < at.logStart) {
    return new CorruptionError('backend', 'the store is older than the first entry of the write-ahead log', at);
  }
  return undefined;
}
