/**
 * Decides how a member without data joins a running cluster or replaces its previous incarnation
 * (`--rejoin-after-data-loss`). A member that lost its disk must not reuse its ID, because it has
 * forgotten its votes and acknowledgments. It joins as a learner with a new ID, and the old member
 * is removed.
 *
 * Each step is derived from the current member list, so any leader can resume an interrupted join:
 *
 * 1. mark: give the old member a different peer URL for the same address. This frees its URL but
 *    keeps it listed, so the next join request can continue.
 * 2. add: add a learner for the joining member.
 * 3. bind: tie the learner's ID to the requesting incarnation, so no other data directory can use
 *    it.
 * 4. remove: permanently remove the old member.
 */

import { formatId, type MemberId } from '@quorate/base';
import type { MemberRecord } from '@quorate/proto';
import { isVoterReplacementId, type SettingNames } from '@quorate/server';

/** The member that requests to join. */
export interface Joiner {
  readonly name: string;
  /** Peer URLs in sorted order. */
  readonly peerUrls: readonly string[];
  readonly incarnation: bigint;
  /** Whether it may replace a member that lost its data. */
  readonly replaces: boolean;
}

/** The leader's view of its cluster. */
export interface JoinView {
  readonly members: readonly MemberRecord[];
  readonly maxLearners: number;
  /** Names of settings and commands in the advice that the joining member receives. */
  readonly names: SettingNames;
  /** Whether the member is connected or was connected recently. */
  readonly isInContact: (id: MemberId) => boolean;
  /** Whether the member has acknowledged any log entries to the leader. */
  readonly hasLog: (id: MemberId) => boolean;
}

export type JoinStep =
  | { readonly at: 'joined'; readonly id: MemberId }
  | { readonly at: 'mark'; readonly id: MemberId; readonly peerUrls: readonly string[] }
  /** `learnersMax` is the learner limit that applies until the replaced members are removed. */
  | { readonly at: 'add'; readonly learnersMax: number; readonly replacesVoter: boolean }
  | { readonly at: 'bind'; readonly id: MemberId }
  | { readonly at: 'remove'; readonly id: MemberId }
  /** The member may retry unless `final` is set. */
  | { readonly at: 'refuse'; readonly reason: string; readonly final: boolean };

/** The default member name, which does not identify a member. */
const defaultName = 'default';
const mark = '/replaced-';

export function nextJoinStep(joiner: Joiner, view: JoinView): JoinStep {
  const { members } = view;
  const own = members.find(({ incarnation }) => incarnation === joiner.incarnation);
  const added = members.find((member) => isUnused(member, joiner, view));
  const formers = members.filter((member) => member !== own && member !== added && isFormer(member, joiner));
  if (own === undefined)
    return added === undefined ? stepTowardLearner(formers, joiner, view) : { at: 'bind', id: added.id };
  const former = formers.find(
    (member) => isReplacedBy(member, joiner) && (isMarked(member) || !view.isInContact(member.id)),
  );
  return former === undefined ? { at: 'joined', id: own.id } : { at: 'remove', id: former.id };
}

/** Fields shared by a member record and a peer's description of a member. */
type Listed = Pick<MemberRecord, 'name' | 'peerUrls' | 'incarnation'>;

/** Whether `joiner` may replace `member`. Replacing a member that has started requires the flag. */
export function isReplacedBy(member: Listed, joiner: Joiner): boolean {
  return isFormer(member, joiner) && (joiner.replaces || !hasStarted(member));
}

function hasStarted({ incarnation, name }: Listed): boolean {
  return incarnation !== 0n || name !== '';
}

/** Whether the member is a learner that was added for the joiner and has never started. */
function isUnused({ id, isLearner, incarnation, peerUrls }: MemberRecord, joiner: Joiner, view: JoinView): boolean {
  return isLearner && incarnation === 0n && [...peerUrls].sort().join() === joiner.peerUrls.join() && !view.hasLog(id);
}

function isFormer({ name, peerUrls }: Listed, joiner: Joiner): boolean {
  const addresses = joiner.peerUrls.map(addressOf);
  return (name === joiner.name && name !== defaultName) || peerUrls.some((url) => addresses.includes(addressOf(url)));
}

/**
 * Returns the next step toward adding the joiner as a learner. `formers` are its previous records.
 */
function stepTowardLearner(formers: readonly MemberRecord[], joiner: Joiner, view: JoinView): JoinStep {
  if (formers.length === 0) {
    const command = view.names.addLearner(joiner.name, joiner.peerUrls);
    return wait(`the cluster does not know this member; to add it: ${command}`);
  }
  const [first, second] = formers.filter((member) => !isMarked(member));
  const lost = formers.find(hasStarted);
  if (lost !== undefined && !joiner.replaces) {
    return wait(
      `member ${nameOf(lost)} has already been bootstrapped from another data directory. Put that directory back, or, if it is ` +
        `lost, replace the member by starting this one with ${view.names.rejoinAfterDataLoss}`,
      true,
    );
  }
  if (first !== undefined && second !== undefined && !first.isLearner && !second.isLearner) {
    return wait(`the name or address of this member matches two members, ${nameOf(first)} and ${nameOf(second)}`, true);
  }
  if (first !== undefined && view.isInContact(first.id)) {
    return wait(`${nameOf(first)} was recently connected to the cluster; it will be replaced if it stays disconnected`);
  }
  const learners = view.members.filter(({ isLearner }) => isLearner);
  const others = learners.filter((member) => !formers.includes(member));
  if (others.length >= view.maxLearners) {
    return wait(
      `another member, ${nameOf(others[0] ?? formers[0]!)}, is a learner, and the learner limit is ${view.maxLearners}`,
    );
  }
  const clashing = formers.find(({ peerUrls }) => peerUrls.some((url) => joiner.peerUrls.includes(url)));
  if (clashing === undefined) {
    const replacesVoter = formers.some(({ id, isLearner }) => !isLearner || isVoterReplacementId(id));
    return { at: 'add', learnersMax: Math.max(view.maxLearners, learners.length + 1), replacesVoter };
  }
  const { id, peerUrls } = clashing;
  return { at: 'mark', id, peerUrls: peerUrls.map((url) => `${originOf(url)}${mark}${formatId(id)}`) };
}

function isMarked({ peerUrls }: MemberRecord): boolean {
  return peerUrls.some((url) => url.includes(mark));
}

function nameOf({ name, id }: MemberRecord): string {
  return name === '' ? formatId(id) : `${name} (${formatId(id)})`;
}

/** Returns a URL without its path. */
export function originOf(url: string): string {
  return /^\w+:\/\/[^/]*/.exec(url)?.[0] ?? url;
}

/** Returns the host and port of a URL. */
export function addressOf(url: string): string {
  return originOf(url)
    .replace(/^\w+:\/\//, '')
    .toLowerCase();
}

function wait(reason: string, final = false): JoinStep {
  return { at: 'refuse', reason, final };
}
