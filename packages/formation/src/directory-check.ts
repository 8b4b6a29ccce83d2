/** Collects what directory-rules.ts decides on, from the data directory and from the peers. */

import { memberOf, membershipChangeOf } from '@quorate/apply';
import { randomId } from '@quorate/base';
import { BootstrapPeer, EntryType, PeerMember } from '@quorate/proto';
import {
  type Consensus,
  epochOf,
  type LiveState,
  type MemberConfig,
  pendingEpochEntry,
  type Runtime,
  StaleDataError,
  StartError,
  type StoredMember,
  settingNamesOf,
  unknownEpoch,
} from '@quorate/server';
import {
  type Directory,
  decideStart,
  decideToContinue,
  dependsOnNeighbors,
  mayShortenPoll,
  type Neighbors,
  noNeighbors,
  type StartDecision,
  type Winner,
} from './directory-rules.ts';
import { readDiscoveryFile } from './discovery-file.ts';
import { withoutOwnRemoval } from './force-new-cluster.ts';
import { isSoleVoter, isStandalone, type Lineage } from './lineage.ts';
import { PeerSearch, searchTimeoutMs } from './peer-search.ts';
import { readSeatFile } from './seat-file.ts';
import { isMovedReplica } from './start-settings.ts';

/** The parts of a running member that its checks need. */
export interface CheckedMember {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly consensus: Pick<Consensus, 'rawNode'>;
  readonly live: LiveState;
}

type StoredLineage = Lineage & { readonly members: PeerMember[]; readonly epoch: number };

/** The data yields to a serving cluster. Its replica must record that before it fails. */
export class YieldedError extends StartError {
  readonly winner: Winner;

  constructor(message: string, winner: Winner) {
    super(message);
    this.winner = winner;
  }
}

/** How often a sole voter polls addresses that time out, since nothing else holds it back. */
const attemptsMax = 3;
/** The share of the caller's timeout that a poll takes at most, if it may be shortened. */
const pollShareMax = 0.25;

/** Rejects with StartError if a directory without a log must not start with `config`. */
export async function checkDirectoryWithoutData(config: MemberConfig, runtime: Runtime): Promise<void> {
  const record = await readDiscoveryFile(runtime.disk);
  const isSeatless = record?.clusterId !== undefined || record?.promised !== undefined;
  enforce({ kind: isSeatless ? 'seatless' : 'empty' }, config, noNeighbors, runtime);
}

/** Rejects with StartError if a member's directory must not serve. */
export async function checkMemberDirectory(
  stored: StoredMember,
  config: MemberConfig,
  runtime: Runtime,
): Promise<void> {
  const { identity, appliedIndex, hasGap } = stored;
  const own = config.forceNewCluster ? survivorLineage(stored) : latestLineage(stored);
  const seat = await readSeatFile(runtime.disk, identity);
  const isRecoveryPending = isSoleVoter(own) && pendingEpochEntry(stored.entries) !== undefined;
  const directory = {
    kind: 'member',
    ...own,
    hasGap,
    divergence: seat?.divergence,
    isRecoveryPending,
    isAbandoned: seat?.hasYielded === true && isRecoveryPending,
    isSupersededByRestore: seat?.isSupersededByRestore === true,
    stored: { members: stored.members.map(memberOf), appliedIndex },
  } as const;
  // A directory that is rejected anyway must not announce an identity that another process may own.
  const early = errorOf(decideStart(directory, config, noNeighbors, settingNamesOf(runtime)));
  if (early !== undefined) throw early;
  // Announcing before polling ensures that of two conflicting startups, one sees the other.
  const startupId = randomId(runtime.random);
  runtime.peers.discovery?.announce({ ...own, startupId });
  const neighbors = dependsOnNeighbors(directory, config) ? await findNeighbors(own, config, runtime) : noNeighbors;
  const starting = neighbors.starting.filter((member) => member.startupId !== startupId);
  enforce(directory, config, { ...neighbors, starting }, runtime);
}

/** Stops a running member that must not serve next to the `running` members. */
export function checkRunningMember(
  own: Lineage,
  running: Neighbors['running'],
  { config, runtime, consensus, live }: CheckedMember,
): void {
  const position = { appliedIndex: live.appliedIndex, lastIndex: consensus.rawNode.lastIndex };
  const decision = decideToContinue(
    { ...own, ...position, isRecoveryPending: live.isRecoveryPending },
    config,
    running,
    settingNamesOf(runtime),
  );
  const error = errorOf(decision);
  if (error !== undefined) runtime.onFatal(error);
}

function errorOf(decision: StartDecision): StartError | undefined {
  if (decision.at === 'quarantine') return new StaleDataError(decision.reason, decision.kind, decision.successor);
  if (decision.at === 'start') return undefined;
  const { reason, yieldsTo } = decision;
  return yieldsTo === undefined ? new StartError(reason) : new YieldedError(reason, yieldsTo);
}

function enforce(directory: Directory, config: MemberConfig, neighbors: Neighbors, runtime: Runtime): void {
  const decision = decideStart(directory, config, neighbors, settingNamesOf(runtime));
  if (decision.at === 'reject' || decision.at === 'quarantine') throw errorOf(decision);
  const { startNotices = runtime.logger } = runtime;
  if (decision.warning !== undefined) {
    startNotices.warn('the data directory does not match the settings', { reason: decision.warning });
  }
}

/** Returns the lineage that a forced recovery starts from. */
export function survivorLineage(stored: StoredMember): StoredLineage {
  const { entries, identity, appliedIndex } = stored;
  return latestLineage({ ...stored, entries: withoutOwnRemoval(entries, identity.memberId, appliedIndex) });
}

/** Replays the membership changes in the log, which a crash may have kept from the store. */
function latestLineage(stored: StoredMember): StoredLineage {
  const { identity, appliedIndex, hasGap, entries } = stored;
  const members = new Map(stored.members.map((member) => [member.id, PeerMember.create(member)]));
  const removedIds = [...stored.removedIds];
  for (const entry of entries) {
    const isChange = entry.index > appliedIndex && entry.type === EntryType.ENTRY_CONF_CHANGE;
    const change = isChange ? membershipChangeOf(entry) : undefined;
    if (change === undefined) continue;
    if (change.kind === 'add') {
      const { id, peerUrls } = change.member;
      const isDuplicate = [...members.values()].some((other) => other.peerUrls.some((url) => peerUrls.includes(url)));
      if (!isDuplicate && !members.has(id)) members.set(id, PeerMember.create(change.member));
      continue;
    }
    const member = members.get(change.id);
    if (member === undefined) continue;
    if (change.kind === 'promote') member.isLearner = false;
    else if (change.kind === 'update') member.peerUrls = [...change.peerUrls];
    else {
      members.delete(change.id);
      removedIds.push(change.id);
    }
  }
  const isComplete = !hasGap && members.has(identity.memberId);
  return {
    ...identity,
    members: [...members.values()],
    removedIds,
    epoch: isComplete ? epochOf(removedIds) : unknownEpoch,
  };
}

async function findNeighbors(own: Lineage, config: MemberConfig, runtime: Runtime): Promise<Neighbors> {
  const { clock, findPeers, startSignal, startTimeoutMs = Number.POSITIVE_INFINITY, peers } = runtime;
  if (peers.discovery === undefined) return noNeighbors;
  const copyOf = isMovedReplica(own, config) ? own.memberId : undefined;
  const limitMs = mayShortenPoll(own, config) ? pollShareMax * startTimeoutMs : Number.POSITIVE_INFINITY;
  const timeoutMs = Math.min(searchTimeoutMs, limitMs);
  const attempts = isSoleVoter(own) ? Math.min(attemptsMax, Math.floor(limitMs / searchTimeoutMs)) : 1;
  const search = new PeerSearch({
    own: BootstrapPeer.create(),
    peers: peers.discovery,
    findPeers,
    timeoutMs,
    includesLookup: true,
    copyOf,
  });
  const others = config.initialCluster.filter(({ name }) => name !== config.name);
  // A standalone member's listed URL is only a placeholder.
  const listed = isStandalone(own) || copyOf !== undefined ? [] : own.members.filter(({ id }) => id === own.memberId);
  for (let attempt = 1; ; attempt++) {
    const startMs = clock.nowMs();
    const result = await search.look([...others, ...listed]);
    startSignal?.throwIfAborted();
    const isComplete = clock.nowMs() - startMs < searchTimeoutMs;
    if (isComplete || attempt >= attempts) return result;
  }
}
