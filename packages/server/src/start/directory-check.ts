/** Collects what directory-rules.ts decides on, from the data directory and from the peers. */
import { memberOf, membershipChangeOf } from '@quorate/apply';
import { randomId } from '@quorate/base';
import { BootstrapPeer, type Entry, EntryType, type MemberRecord, PeerMember } from '@quorate/proto';
import { settingNamesOf } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';
import { readDiscoveryFile } from '../discovery/discovery-file.ts';
import { isSoleVoter, isStandalone, type Lineage } from '../discovery/lineage.ts';
import { PeerSearch, searchTimeoutMs } from '../discovery/peer-search.ts';
import type { PeerIdentity } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import {
  type Directory,
  decideStart,
  decideToContinue,
  dependsOnNeighbors,
  type Neighbors,
  noNeighbors,
} from './directory-rules.ts';

/** What a member's files say about its cluster. */
export interface StoredMember {
  readonly identity: PeerIdentity;
  /** The member list in the store. */
  readonly members: readonly MemberRecord[];
  readonly appliedIndex: number;
  /** The entries in the log, which may start before the applied index. */
  readonly entries: readonly Entry[];
}

/** How often a sole voter polls addresses that time out, since nothing else holds it back. */
const attemptsMax = 3;

/** Rejects with StartError if a directory without a log must not start with `config`. */
export async function checkDirectoryWithoutData(config: MemberConfig, runtime: Runtime): Promise<void> {
  const record = await readDiscoveryFile(runtime.disk);
  const isSeatless = record?.clusterId !== undefined || record?.promised !== undefined;
  enforce({ kind: isSeatless ? 'seatless' : 'empty' }, config, noNeighbors, runtime);
}

/** Resolves with what to do with a member's directory. Rejects with StartError. */
export async function checkMemberDirectory(
  stored: StoredMember,
  config: MemberConfig,
  runtime: Runtime,
): Promise<'start' | 'retire'> {
  const { identity, appliedIndex } = stored;
  const own = { ...identity, members: latestMembers(stored) };
  const directory = {
    kind: 'member',
    ...own,
    stored: { members: stored.members.map(memberOf), appliedIndex },
  } as const;
  // A directory that is rejected anyway must not announce an identity that another process may own.
  const early = decideStart(directory, config, noNeighbors, settingNamesOf(runtime));
  if (early.at === 'reject') throw new StartError(early.reason);
  // Announcing before polling ensures that of two conflicting startups, one sees the other.
  const startupId = randomId(runtime.random);
  runtime.peers.discovery?.announce({ ...own, startupId });
  const neighbors = dependsOnNeighbors(directory, config) ? await findNeighbors(own, config, runtime) : noNeighbors;
  const starting = neighbors.starting.filter((member) => member.startupId !== startupId);
  return enforce(directory, config, { ...neighbors, starting }, runtime);
}

/** Stops a running member that must not serve next to the `running` members. */
export function checkRunningMember(
  own: Lineage,
  running: Neighbors['running'],
  { config, runtime }: { readonly config: MemberConfig; readonly runtime: Runtime },
): void {
  const decision = decideToContinue(own, config, running, settingNamesOf(runtime));
  if (decision.at === 'reject') runtime.onFatal(new StartError(decision.reason));
}

function enforce(
  directory: Directory,
  config: MemberConfig,
  neighbors: Neighbors,
  runtime: Runtime,
): 'start' | 'retire' {
  const decision = decideStart(directory, config, neighbors, settingNamesOf(runtime));
  if (decision.at === 'reject') throw new StartError(decision.reason);
  const { startNotices = runtime.logger } = runtime;
  if (decision.warning !== undefined) {
    startNotices.warn('the data directory does not match the settings', { reason: decision.warning });
  }
  return decision.at;
}

/** Replays the membership changes in the log, which a crash may have kept from the store. */
function latestMembers({ members: stored, appliedIndex, entries }: StoredMember): PeerMember[] {
  const members = new Map(stored.map((member) => [member.id, PeerMember.create(member)]));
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
    else members.delete(change.id);
  }
  return [...members.values()];
}

async function findNeighbors(own: Lineage, config: MemberConfig, runtime: Runtime): Promise<Neighbors> {
  const { clock, findPeers, startSignal, peers } = runtime;
  if (peers.discovery === undefined) return noNeighbors;
  const search = new PeerSearch({ own: BootstrapPeer.create(), peers: peers.discovery, findPeers });
  const others = config.initialCluster.filter(({ name }) => name !== config.name);
  // A standalone member's listed URL is only a placeholder.
  const listed = isStandalone(own) ? [] : own.members.filter(({ id }) => id === own.memberId);
  for (let attempt = 1; ; attempt++) {
    const startMs = clock.nowMs();
    const result = await search.look([...others, ...listed]);
    startSignal?.throwIfAborted();
    const isComplete = clock.nowMs() - startMs < searchTimeoutMs;
    if (isComplete || !isSoleVoter(own) || attempt === attemptsMax) return result;
  }
}
