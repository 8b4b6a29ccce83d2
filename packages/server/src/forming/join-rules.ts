/**
 * The steps by which a member without data joins a running cluster, or takes the place of its
 * former self (`--rejoin-after-data-loss`). One that lost its disk never goes on under its former
 * id: that one's votes and acknowledgements are forgotten. It gets a new id as a learner, and the
 * former one is removed.
 *
 * The leader takes one step after the other, each chosen anew from the list of members as it is, so
 * that any leader can go on where another one stopped:
 *
 *   1. mark     the former member gets another peer URL, which leads to the same address. The cluster knows it still:
 *               if everybody stops here, the next question goes on.
 *   2. add      a learner with the member's name and URLs
 *   3. bind     the learner's id belongs to the incarnation that asks: no other data directory can use it
 *   4. remove   the former member, for good
 */

import { formatId, type MemberId } from '@quorate/base';
import type { MemberRecord } from '@quorate/proto';
import type { SettingNames } from '../common/setting-names.ts';
import { isVoterReplacementId } from '../membership/member-ids.ts';

/** Who asks. */
export interface Joiner {
  readonly name: string;
  /** Sorted. */
  readonly peerUrls: readonly string[];
  readonly incarnation: bigint;
  /** Whether it may take the place of a member that lost its data. */
  readonly replaces: boolean;
}

/** The leader's view of its cluster. */
export interface JoinView {
  readonly members: readonly MemberRecord[];
  readonly maxLearners: number;
  /** Names of settings and commands in the advice that the joining member receives. */
  readonly names: SettingNames;
  /** Whether the member was connected until lately, or is. */
  readonly isInContact: (id: MemberId) => boolean;
  /** Whether the leader was told of something on the member's disk. */
  readonly hasLog: (id: MemberId) => boolean;
}

export type JoinStep =
  | { readonly at: 'joined'; readonly id: MemberId }
  | { readonly at: 'mark'; readonly id: MemberId; readonly peerUrls: readonly string[] }
  /** `learnersMax`: how many there may be until the former ones are removed. */
  | { readonly at: 'add'; readonly learnersMax: number; readonly replacesVoter: boolean }
  | { readonly at: 'bind'; readonly id: MemberId }
  | { readonly at: 'remove'; readonly id: MemberId }
  /** Not now, or never if it is `final`. */
  | { readonly at: 'refuse'; readonly reason: string; readonly final: boolean };

/** The name of every member that was given none: it does not tell members apart. */
const defaultName = 'default';
const mark = '/replaced-';

export function nextJoinStep(joiner: Joiner, view: JoinView): JoinStep {
  const { members } = view;
  const own = members.find(({ incarnation }) => incarnation === joiner.incarnation);
  const added = members.find((member) => isUnused(member, joiner, view));
  const formers = members.filter((member) => member !== own && member !== added && isFormer(member, joiner));
  if (own === undefined) return added === undefined ? makeRoom(formers, joiner, view) : { at: 'bind', id: added.id };
  const former = formers.find(
    (member) => isReplacedBy(member, joiner) && (isMarked(member) || !view.isInContact(member.id)),
  );
  return former === undefined ? { at: 'joined', id: own.id } : { at: 'remove', id: former.id };
}

/** What a member record and a peer's description of a member have in common. */
type Listed = Pick<MemberRecord, 'name' | 'peerUrls' | 'incarnation'>;

/** Whether `joiner` may take the place of `member`. Replacing one that has data needs the flag. */
export function isReplacedBy(member: Listed, joiner: Joiner): boolean {
  return isFormer(member, joiner) && (joiner.replaces || !hasStarted(member));
}

function hasStarted({ incarnation, name }: Listed): boolean {
  return incarnation !== 0n || name !== '';
}

/** A learner that was added for the joiner and never ran. */
function isUnused({ id, isLearner, incarnation, peerUrls }: MemberRecord, joiner: Joiner, view: JoinView): boolean {
  return isLearner && incarnation === 0n && [...peerUrls].sort().join() === joiner.peerUrls.join() && !view.hasLog(id);
}

function isFormer({ name, peerUrls }: Listed, joiner: Joiner): boolean {
  const addresses = joiner.peerUrls.map(addressOf);
  return (name === joiner.name && name !== defaultName) || peerUrls.some((url) => addresses.includes(addressOf(url)));
}

/** Steps towards a learner for the joiner; `formers` are what the cluster knows of it. */
function makeRoom(formers: readonly MemberRecord[], joiner: Joiner, view: JoinView): JoinStep {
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
    return wait(`another member, ${nameOf(others[0] ?? formers[0]!)}, is a learner, and the learner limit is ${view.maxLearners}`);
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

function originOf(url: string): string {
  return /^\w+:\/\/[^/]*/.exec(url)?.[0] ?? url;
}

/** Host and port. */
function addressOf(url: string): string {
  return originOf(url)
    .replace(/^\w+:\/\//, '')
    .toLowerCase();
}

function wait(reason: string, final = false): JoinStep {
  return { at: 'refuse', reason, final };
}
