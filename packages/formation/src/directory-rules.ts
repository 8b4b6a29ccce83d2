/**
 * The one place that decides whether a data directory may serve, at startup and while its member
 * runs, so that it never serves a second cluster. docs/internals/reused-directories.md lists the
 * outcomes.
 */
import { formatId, noMember } from '@quorate/base';
import { type Member, PeerMember } from '@quorate/proto';
import {
  type FaultKind,
  isEarlierEpoch,
  isInitialMember,
  PeerRejection,
  rejectedMemberError,
  type SettingNames,
  type Successor,
  unknownEpoch,
} from '@quorate/server';
import { trustedMembersOf } from './address-book.ts';
import { identityMismatch } from './identity-check.ts';
import {
  canServe,
  describeMember,
  isForeign,
  isRestoreOf,
  isSoleVoter,
  isStandalone,
  knownMembersOf,
  type Lineage,
  standingOf,
  wasSupersededBefore,
} from './lineage.ts';
import type { FoundMember, FoundReplica, SearchResult } from './peer-search.ts';
import {
  advertisedUrlsOf,
  hasMoved,
  isCreatedWith,
  isFleet,
  isReconfigured,
  isUnexpectedlyAlone,
  type StartSettings,
} from './start-settings.ts';

/** What a data directory holds. */
export type Directory =
  | { readonly kind: 'empty' }
  /** It has no data, but belongs to a cluster or has promised to bootstrap one. */
  | { readonly kind: 'seatless' }
  | MemberDirectory;

/** The directory of a member. Its `members` include the changes in the log. */
export interface MemberDirectory extends Lineage {
  readonly kind: 'member';
  /** The member list in the store, and the index at which it is. */
  readonly stored: { readonly members: readonly Member[]; readonly appliedIndex: number };
  /** Whether the store ends before the log starts, so that `members` may lack changes. */
  readonly hasGap?: boolean;
  /** Why the data has diverged, if an earlier process has found that. */
  readonly divergence?: string | undefined;
  /** Whether it is a pending forced recovery that has yielded to a serving quorum before. */
  readonly isAbandoned?: boolean;
  /** Whether an earlier process has found a serving restore of this cluster. */
  readonly isSupersededByRestore?: boolean;
}

/** A running member. Its `members` are those at its applied index. */
export interface RunningMember extends Lineage {
  readonly appliedIndex: number;
  readonly lastIndex: number;
}

/** The data must not serve. A replica of a fleet heals, and any other member stops. */
export interface Quarantine {
  readonly at: 'quarantine';
  readonly kind: FaultKind;
  readonly reason: string;
  readonly successor?: Successor;
}

/** The other processes at the addresses that the settings and the directory name. */
export type Neighbors = Pick<SearchResult, 'running' | 'starting' | 'others'>;

/** The serving cluster that a directory yields to: the predecessor of its pending recovery, or its restored backup. */
export type Winner = 'predecessor' | 'restore';

export type StartDecision =
  | { readonly at: 'start'; readonly warning?: string }
  | { readonly at: 'reject'; readonly reason: string; readonly yieldsTo?: Winner }
  | Quarantine;

export const noNeighbors: Neighbors = { running: [], starting: [], others: [] };

const start: StartDecision = { at: 'start' };
const abandonAdvice = 'see "Abandon a recovery, or insist on it" in docs/recovery.md';
const restoreAdvice =
  'No data was changed. Move the contents of this directory aside, and start the replica again: see "Restore a fleet from a backup" in docs/recovery.md';

/** Whether {@link decideStart} depends on the neighbors. Otherwise a restart waits for none. */
export function dependsOnNeighbors(own: MemberDirectory, settings: StartSettings): boolean {
  if (settings.embedded === 'standalone') return false;
  if (isFleet(settings) || mayMissRemoval(own, settings)) return true;
  return hasMoved(own, settings) || isReconfigured(own, settings) || isUnexpectedlyAlone(own, settings);
}

/** Whether the checks of the running member find everything that a poll at startup would. */
export function mayShortenPoll(own: Lineage, settings: StartSettings): boolean {
  return isFleet(settings) && isSoleVoter(own) && !isUnexpectedlyAlone(own, settings) && !hasMoved(own, settings);
}

export function decideStart(
  directory: Directory,
  settings: StartSettings,
  neighbors: Neighbors,
  names: SettingNames,
): StartDecision {
  if (directory.kind === 'empty') return start;
  if (directory.kind === 'seatless') {
    if (settings.discovery !== undefined || settings.initialClusterState === 'existing') return start;
    return reject(
      `the data directory belongs to a cluster, and would start a second one with these ${names.settings}. Start it with ` +
        `${names.join} like the other replicas, or use another ${names.dataDir}`,
    );
  }
  return (
    checkOwner(directory, settings) ??
    checkRecordedFault(directory, settings) ??
    checkSurvivor(directory, settings) ??
    checkRemoval(directory, settings, neighbors, names) ??
    checkSettings(directory, settings, names) ??
    checkSuccessors(directory, settings, neighbors.running, names) ??
    checkCopies(directory, settings, neighbors, names) ??
    checkLeftBehind(directory, settings, neighbors.running, names) ??
    checkRecoveries(directory, settings, neighbors.running) ??
    checkOtherClusters(directory, settings, neighbors, names) ??
    warnOfIgnoredSettings(directory, settings, names)
  );
}

/** Decides whether a running member may continue, after it has polled the addresses of its peers. */
export function decideToContinue(
  own: RunningMember,
  settings: StartSettings,
  running: Neighbors['running'],
  names: SettingNames,
): StartDecision {
  const rejection = checkRecoveries(own, settings, running);
  if (rejection !== undefined) return rejection;
  // This member would have refused to start if the other cluster had been reachable at the time.
  const rival = running.find(
    (member) => isRival(own, member) && canServe(member) && !isUnrelated(own, settings, member),
  );
  if (rival !== undefined && isUnexpectedlyAlone(own, settings))
    return reject(secondClusterText(describeMember(rival), settings, names));
  // Skip peers that are ahead only by entries that this member has in its log but has not applied.
  const comparable = running.filter(
    ({ appliedIndex }) => appliedIndex <= own.appliedIndex || appliedIndex > own.lastIndex,
  );
  // A search also finds the member itself.
  const others = running.filter(({ advertisedUrls }) => advertisedUrls?.join() !== advertisedUrlsOf(settings).join());
  return (
    checkSuccessors(own, settings, comparable, names) ??
    (isFleet(settings) ? checkCopies(own, settings, { ...noNeighbors, running: others }, names) : undefined) ??
    start
  );
}

/** A forced recovery makes this data the cluster's, whatever has happened since. */
function checkRecordedFault(
  { divergence: reason, isAbandoned = false, isSupersededByRestore = false }: MemberDirectory,
  settings: StartSettings,
): StartDecision | undefined {
  if (settings.forceNewCluster) return undefined;
  if (reason !== undefined) return { at: 'quarantine', kind: 'diverged', reason };
  if (isSupersededByRestore) {
    return reject(
      `an earlier process found that the cluster in the data directory was superseded by its restored backup. ${restoreAdvice}`,
    );
  }
  if (!isAbandoned) return undefined;
  return reject(
    'the data directory holds a forced recovery that has accepted no write, and an earlier process found that the cluster ' +
      `that it would replace had a quorum. That cluster may have newer writes. Nothing was changed: ${abandonAdvice}`,
  );
}

/** A forced recovery can promote a learner, but cannot add a member, and a removed ID is never reused. */
function checkSurvivor(own: MemberDirectory, settings: StartSettings): StartDecision | undefined {
  const { memberId, members, hasGap = false } = own;
  if (!settings.forceNewCluster || hasGap || members.some(({ id }) => id === memberId)) return undefined;
  // An interrupted bootstrap writes its members later in the startup.
  if (members.length === 0 && isInitialMember(own, settings)) return undefined;
  return reject(
    `cannot force a new cluster: member ${formatId(memberId)} was removed, or had not finished joining. No data was changed. ` +
      'Use another survivor, or restore this store: see "Quorum is lost" in docs/recovery.md',
  );
}

/** A pending recovery yields to a quorum of its predecessor, and a fleet yields to its restored backup. */
function checkRecoveries(
  own: Lineage,
  settings: StartSettings,
  running: Neighbors['running'],
): StartDecision | undefined {
  if (!isFleet(settings)) return undefined;
  const listed = running.filter(({ isListed }) => isListed);
  // A backup that kvd serves, for example to inspect it, is not meant to replace the fleet.
  const restored = listed.find(
    (one) => one.runsInFleet === true && (hasQuorum(one) || isSoleVoter(one)) && isRestoreOf(one, own),
  );
  if (restored !== undefined) {
    const reason = `the cluster in the data directory was superseded by its restored backup, which runs at ${restored.url}. ${restoreAdvice}`;
    return { at: 'reject', reason, yieldsTo: 'restore' };
  }
  // A pending recovery has no other member, so any other leader is that of another history.
  const serving = listed.find((one) => {
    const isLater = isEarlierEpoch(own.epoch ?? unknownEpoch, one.epoch ?? unknownEpoch);
    const isPredecessor = !isForeign(own, one) && !isLater && !wasSupersededBefore(own, one);
    return isPredecessor && hasQuorum(one) && one.leader !== own.memberId;
  });
  if (own.isRecoveryPending !== true || serving === undefined) return undefined;
  const reason =
    'the data directory holds a forced recovery or a restore that has accepted no write, but the cluster that it would ' +
    `replace has a quorum and runs at ${serving.url}. No data was changed: ${abandonAdvice}`;
  return { at: 'reject', reason, yieldsTo: 'predecessor' };
}

/**
 * Whether a pending recovery must show its epoch before its first write. Voters that an earlier recovery has superseded
 * would otherwise serve until then.
 */
export function mustConfirmRecovery(own: Lineage, running: Neighbors['running']): boolean {
  return running.some((one) => one.isListed && hasQuorum(one) && wasSupersededBefore(own, one));
}

/** Only a voter forgets a leader that has gone silent. */
function hasQuorum(one: FoundReplica): boolean {
  return one.leader === one.memberId || (isVoter(one) && one.leader !== noMember);
}

function isVoter({ memberId, members }: FoundReplica): boolean {
  return members.some(({ id, isLearner }) => id === memberId && !isLearner);
}

/** Whether `other` belongs to another cluster, which `own` has not superseded by serving as its restore. */
function isRival(own: Lineage, other: Lineage): boolean {
  const hasServedAsFleet = own.isRecoveryPending !== true && !isStandalone(own);
  return isForeign(own, other) && !(hasServedAsFleet && isRestoreOf(own, other));
}

/**
 * Whether `other` is an unrelated cluster that only reuses the address of a former peer. As in etcd,
 * kvd's flags may still list that address long after the peer was removed.
 */
function isUnrelated(own: Lineage, settings: StartSettings, other: Lineage): boolean {
  if (settings.embedded !== undefined || isFleet(settings) || isStandalone(own)) return false;
  const urls = advertisedUrlsOf(settings);
  return !other.members.some(({ peerUrls }) => peerUrls.some((url) => urls.includes(url)));
}

/** Looks for proof that the cluster has gone on without the history in this directory. */
function checkSuccessors(
  own: Lineage,
  settings: StartSettings,
  running: Neighbors['running'],
  names: SettingNames,
): StartDecision | undefined {
  const { epoch = unknownEpoch } = own;
  if (epoch === unknownEpoch || settings.forceNewCluster) return undefined;
  const witness = running.find((member) => member.isListed && standingOf(own, member) === 'successor');
  if (witness === undefined) return undefined;
  const cause = isEarlierEpoch(epoch, witness.epoch ?? unknownEpoch)
    ? 'a forced recovery has superseded the cluster in the data directory'
    : 'the data directory is an older copy, or its member was removed, and its cluster has gone on without it';
  const advice = isFleet(settings)
    ? ''
    : `. Keep this directory, and start the member on an empty ${names.dataDir} with ${names.rejoinAfterDataLoss}`;
  // A member that replays its log or installs a snapshot shows only its identity.
  const identity = PeerMember.create({ id: witness.memberId, incarnation: witness.incarnation });
  const members = knownMembersOf(witness.members.length > 0 ? witness.members : [identity]);
  const successor = { epoch: witness.epoch ?? unknownEpoch, members };
  return {
    at: 'quarantine',
    kind: 'diverged',
    reason: `${cause}: the current cluster runs at ${witness.url}${advice}`,
    successor,
  };
}

/** The replicas of a fleet are interchangeable, so any of them may use any directory. */
function checkOwner({ stored, memberId }: MemberDirectory, settings: StartSettings): StartDecision | undefined {
  const mismatch = isFleet(settings) ? undefined : identityMismatch(settings, stored.members, memberId);
  return mismatch === undefined ? undefined : reject(mismatch);
}

/**
 * Covers a removed member whose known peers are all gone too, and so cannot notify it. If only a
 * learner knows of the removal, the remaining voters may still need this member's vote.
 */
function checkRemoval(
  own: MemberDirectory,
  settings: StartSettings,
  { running }: Neighbors,
  names: SettingNames,
): StartDecision | undefined {
  const later = running.filter(
    (one) => one.clusterId === own.clusterId && one.appliedIndex >= own.stored.appliedIndex && isVoter(one),
  );
  const isRemoved = later.some(({ members }) => !members.some(({ id }) => id === own.memberId));
  if (!isRemoved || !mayMissRemoval(own, settings)) return undefined;
  return reject(rejectedMemberError(own.memberId, PeerRejection.removed, names).message);
}

/** A replica of a fleet survives its removal, which it learns of from the leader. */
function mayMissRemoval({ stored, memberId }: MemberDirectory, settings: StartSettings): boolean {
  return settings.discovery !== undefined && !isFleet(settings) && stored.members.some(({ id }) => id === memberId);
}

function checkSettings(own: MemberDirectory, settings: StartSettings, names: SettingNames): StartDecision | undefined {
  if (settings.embedded === 'standalone') {
    // An interrupted first startup leaves no member list.
    const isNew = own.members.length === 0 && isCreatedWith(own, settings);
    // So does the loss of a store, which the startup reports as corruption. A restored cluster's ID tells nothing.
    const lacksStore = own.members.length === 0 && own.hasGap === true;
    if (isSoleVoter(own) || isNew || lacksStore) return start;
    return reject(
      `the data directory belongs to a member of cluster ${formatId(own.clusterId)}, which cannot run alone. Open it with ` +
        `the cluster option that the application uses. If the other members are lost, see "Recover a fleet from one voter" ` +
        'in docs/recovery.md',
    );
  }
  // Members with the state `existing` wait to be added, and bootstrap nothing.
  const peersBootstrap = settings.initialCluster.length > 1 && settings.initialClusterState !== 'existing';
  if (settings.embedded === undefined || !isStandalone(own) || !peersBootstrap) return undefined;
  return reject(
    `the data directory holds a standalone store, so the other members in ${names.initialCluster} would bootstrap a ` +
      `second cluster. ${growthAdvice}`,
  );
}

/** Two processes with one member's identity could vote twice, and forget acknowledged writes. */
function checkCopies(
  own: Lineage,
  settings: StartSettings,
  { running, starting }: Neighbors,
  names: SettingNames,
): StartDecision | undefined {
  const isTwin = (other: FoundMember): boolean => other.memberId === own.memberId && !isForeign(own, other);
  const twin = running.find(isTwin) ?? starting.find(isTwin);
  return twin !== undefined && hasMoved(own, settings) ? yieldToTwin(own, twin, settings, names) : undefined;
}

/**
 * Recognizes the directory at a member's former address: `join` leads to that member, whose cluster has recorded its move.
 * This applies only at startup, because two running sides that list each other would both stop.
 */
function checkLeftBehind(
  own: Lineage,
  settings: StartSettings,
  running: Neighbors['running'],
  names: SettingNames,
): StartDecision | undefined {
  if (!isFleet(settings)) return undefined;
  const twin = running
    .filter((one) => one.memberId === own.memberId && canServe(one) && standingOf(own, one) === 'peer')
    .find((one) => trustedMembersOf(one).length > 0 && hasMoved(one, settings));
  return twin && yieldToTwin(own, twin, settings, names);
}

function yieldToTwin(own: Lineage, twin: FoundMember, settings: StartSettings, names: SettingNames): StartDecision {
  const text = `the data directory is a copy of that of member ${formatId(own.memberId)}, which runs at ${twin.url}`;
  // The copy of a sole voter may have been written to since.
  if (isFleet(settings) && !isSoleVoter(own) && canServe(twin))
    return { at: 'quarantine', kind: 'unusable', reason: text };
  return reject(`${text}. Start only one of them, and give the other an empty ${names.dataDir}`);
}

function checkOtherClusters(
  own: Lineage,
  settings: StartSettings,
  { running, starting, others }: Neighbors,
  names: SettingNames,
): StartDecision | undefined {
  const members = [...running, ...starting];
  const foreign = members.filter((member) => isRival(own, member));
  if (isUnexpectedlyAlone(own, settings)) {
    // A restored store has not run yet, and may start before the remains of its cluster are gone.
    const hasRunAlone = isStandalone(own) && own.members[0]!.incarnation !== 0n;
    const member = foreign.find((one) => hasRunAlone || canServe(one) || isReconfigured(own, settings));
    const client = others.find(({ clusterId }) => hasRunAlone && clusterId !== 0n && clusterId !== own.clusterId);
    const rival = member === undefined ? client?.own?.peerUrls.join() : describeMember(member);
    return rival === undefined ? undefined : reject(secondClusterText(rival, settings, names));
  }
  // A member serves nothing until its cluster has a quorum, so it can report what it finds later.
  if (isFleet(settings)) return undefined;
  // The settings may be outdated, so one member of this cluster outweighs any number of others.
  const other = foreign.find(({ clusterId }) => clusterId !== own.clusterId);
  if (other === undefined || !isReconfigured(own, settings) || foreign.length < members.length) return undefined;
  return reject(
    `cluster ID mismatch: the data directory belongs to member ${formatId(own.memberId)} of cluster ${formatId(own.clusterId)}, ` +
      `but ${other.url} belongs to cluster ${formatId(other.clusterId)}; give this member its own ${names.dataDir}, or the ` +
      `${names.initialCluster} of its cluster. After a restore, stop all old members, and restore all new ones from the same ` +
      'snapshot with the same bump. If both were imported from etcd, their logs ended at different entries: import all members together',
  );
}

/** A sole voter serves alone until others are added, whatever the settings expect. */
function warnOfIgnoredSettings(own: Lineage, settings: StartSettings, names: SettingNames): StartDecision {
  const expected = Math.max(settings.initialCluster.length, settings.discovery?.expected ?? 0);
  if (isFleet(settings) || own.members.length > 1 || !isSoleVoter(own) || expected === 1) return start;
  const growsManually = settings.embedded === undefined || settings.initialClusterState === 'existing';
  const advice = growsManually ? `Add the others with ${names.memberAdd}` : growthAdvice;
  return {
    at: 'start',
    warning: `the data directory holds a cluster of one member, but the ${names.settings} name ${expected}. ${advice}`,
  };
}

const growthAdvice =
  'To grow it and keep its data, stop the other replicas and empty their directories, in case they have bootstrapped a ' +
  'cluster without it. Then open all replicas with cluster.join and cluster.voters, this one first';

/** Explains why a sole voter does not serve. `rival` describes a replica of the other cluster. */
function secondClusterText(rival: string, settings: StartSettings, names: SettingNames): string {
  const advice =
    settings.embedded === undefined
      ? `Check ${names.dataDir}. If it is right, keep the cluster that has your data, and add the other members to it with ` +
        `${names.memberAdd}, each on an empty ${names.dataDir}. ` +
        'If neither has data, stop all members, and start them with empty directories'
      : `To join that cluster, move the contents of this directory aside and start with an empty ${names.dataDir}. ` +
        'If this one has your data, stop the replicas of the other cluster and empty their directories instead. Then open all ' +
        'replicas with cluster.join and cluster.voters';
  return (
    `the data directory holds a standalone store or a cluster of one member, but the ${names.settings} lead to another ` +
    `cluster, at ${rival}. ${advice}`
  );
}

function reject(reason: string): StartDecision {
  return { at: 'reject', reason };
}
