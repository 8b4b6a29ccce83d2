/**
 * etcd's safety checks for adding, removing and promoting members (`--strict-reconfig-check`): a
 * change must not cost the cluster its quorum. These checks depend on this member's current view,
 * so they run before a change is proposed. Checks that depend only on replicated state, such as the
 * learner limit, run on every member when the change is applied.
 */
import type { MemberId } from '@quorate/base';
import { KvError, type Member } from '@quorate/proto';

/** A member's view of its cluster. */
export interface ClusterView {
  readonly self: MemberId;
  readonly members: readonly Member[];
  /** Returns how long `id` has been continuously connected, or undefined if it is disconnected. */
  readonly connectedForMs: (id: MemberId) => number | undefined;
}

/** How long a member must be connected to count as healthy (etcd: HealthInterval). */
const healthIntervalMs = 5_000;
/**
 * Fraction of the leader's log that a learner needs for promotion (etcd: readyPercentThreshold).
 */
const readyShare = 0.9;
/** Most entries that such a learner may lack. A restore raises the index so far that any lag is within the fraction. */
const readyLagMax = 10_000;

/**
 * Throws KvError notEnoughStarted or unhealthy if adding a voter could cause quorum loss. The new
 * voter counts as down, because it can start only after it has been added.
 */
export function checkAddVoter(view: ClusterView): void {
  const voters = votersOf(view);
  // A single member may always add a second one, or a restored cluster could never grow.
  if (voters.length === 1) return;
  checkStarted(startedCount(voters), voters.length + 1);
  if (healthyCount(view, voters) < quorumOf(voters.length)) throw new KvError('unhealthy');
  checkConnected(view, voters, voters.length + 1);
}

/**
 * Throws KvError notEnoughStarted or unhealthy if promoting the member could cause quorum loss. The
 * learner counts as started because it has the log.
 */
export function checkPromote(view: ClusterView, id: MemberId): void {
  const learner = view.members.find((member) => member.id === id && member.isLearner);
  if (learner === undefined) return;
  const voters = votersOf(view);
  checkStarted(startedCount(voters) + 1, voters.length + 1);
  checkConnected(view, [...voters, learner], voters.length + 1);
}

/** Throws KvError notEnoughStarted or unhealthy if removing the member could cause quorum loss. */
export function checkRemove(view: ClusterView, id: MemberId): void {
  if (view.members.find((member) => member.id === id)?.isLearner === true) return;
  const voters = votersOf(view);
  const left = voters.filter((member) => member.id !== id);
  checkStarted(startedCount(left), left.length);
  // A member that is down does not contribute to the current quorum.
  if (id !== view.self && view.connectedForMs(id) === undefined) return;
  if (healthyCount(view, voters) - 1 < quorumOf(voters.length - 1)) throw new KvError('unhealthy');
}

/**
 * Throws KvError unhealthy if a quorum of the voters would not be connected after an automatic
 * change. Unlike the checks for operators, it does not wait for new connections to prove stable,
 * because a voter that is shutting down has only seconds to be replaced.
 */
export function checkAutomaticChange(view: ClusterView, change: 'promote' | 'remove', id: MemberId): void {
  const voters = view.members.filter((member) => (member.id === id ? change === 'promote' : !member.isLearner));
  checkConnected(view, voters, voters.length);
}

/** Throws KvError learnerNotReady if the learner has less than 90% of the leader's log, or lacks over 10,000 entries. */
export function checkLearnerReady(match: { readonly learner: number; readonly leader: number }): void {
  const required = Math.max(match.leader * readyShare, match.leader - readyLagMax);
  if (match.learner < required) throw new KvError('learnerNotReady');
}

function votersOf({ members }: ClusterView): Member[] {
  return members.filter((member) => !member.isLearner);
}

/** Counts the members that have started at least once, and so have published a name. */
function startedCount(members: readonly Member[]): number {
  return members.filter((member) => member.name !== '').length;
}

function checkStarted(started: number, size: number): void {
  if (started < quorumOf(size)) throw new KvError('notEnoughStarted');
}

function checkConnected({ self, connectedForMs }: ClusterView, voters: readonly Member[], size: number): void {
  const connected = voters.filter(({ id }) => id === self || connectedForMs(id) !== undefined);
  if (connected.length < quorumOf(size)) throw new KvError('unhealthy');
}

function healthyCount({ self, connectedForMs }: ClusterView, voters: readonly Member[]): number {
  return voters.filter(({ id }) => id === self || (connectedForMs(id) ?? 0) >= healthIntervalMs).length;
}

function quorumOf(size: number): number {
  return Math.floor(size / 2) + 1;
}
