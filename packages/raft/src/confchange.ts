/**
 * Computes the configuration that results from a membership change. A single voter can change
 * directly (Raft thesis 4.1). Larger changes go through a joint configuration, which needs a
 * majority of both the old and the new voters (thesis 4.3). Inputs are never mutated: a change
 * returns a new membership and progress map, or a rejection reason.
 */
import { invariant, type MemberId } from '@quorate/base';
import type { ConfChange, ConfChangeSingle, ConfChangeV2, ConfState } from '@quorate/proto';
import { Inflights } from './inflights.ts';
import { Progress } from './progress.ts';
import { sortedIds } from './quorum.ts';
import { checkMembership, confStateOf, type InflightLimits, type Membership, type ProgressMap } from './tracker.ts';
import { ConfChangeTransition, ConfChangeType, emptyBytes } from './types.ts';

/** The state that a configuration change is applied to. */
export interface ChangeBase {
  readonly membership: Membership;
  readonly progress: ProgressMap;
  /** Last index of the log: new members are probed from there. */
  readonly lastIndex: number;
  readonly inflightLimits: InflightLimits;
}

/** The configuration after a change, or the reason the change was rejected. */
export type ChangeResult =
  | { readonly ok: true; readonly membership: Membership; readonly progress: ProgressMap }
  | { readonly ok: false; readonly reason: string };

/** Normalizes a V1 or V2 configuration change to V2. */
export function asV2(change: ConfChange | ConfChangeV2): ConfChangeV2 {
  if ('changes' in change) return change;
  return {
    transition: ConfChangeTransition.CONF_CHANGE_TRANSITION_AUTO,
    changes: [{ type: change.type, nodeId: change.nodeId }],
    context: change.context,
  };
}

/** Returns the empty change that leaves a joint configuration. */
export function leaveJointChange(): ConfChangeV2 {
  return { transition: ConfChangeTransition.CONF_CHANGE_TRANSITION_AUTO, changes: [], context: emptyBytes };
}

/** Whether `change` asks to leave a joint configuration. */
export function leavesJoint(change: ConfChangeV2): boolean {
  return change.changes.length === 0 && change.transition === ConfChangeTransition.CONF_CHANGE_TRANSITION_AUTO;
}

/** Applies `change`, entering a joint configuration if requested or required. */
export function applyChange(base: ChangeBase, change: ConfChangeV2): ChangeResult {
  if (leavesJoint(change)) return leaveJoint(base);
  const { transition, changes } = change;
  const simple = transition === ConfChangeTransition.CONF_CHANGE_TRANSITION_AUTO && changes.length <= 1;
  if (simple) return simpleChange(base, changes);
  const autoLeave = transition !== ConfChangeTransition.CONF_CHANGE_TRANSITION_JOINT_EXPLICIT;
  return enterJoint(base, changes, autoLeave);
}

/** Changes at most one voter, without a joint configuration. */
export function simpleChange(base: ChangeBase, changes: readonly ConfChangeSingle[]): ChangeResult {
  if (base.membership.voters.outgoing.length > 0) return rejected("can't apply simple config change in joint config");
  const draft = new Draft(base);
  draft.apply(changes);
  if (draft.incoming.size === 0) return rejected('removed all voters');
  if (differences(base.membership.voters.incoming, draft.incoming) > 1) {
    return rejected('more than one voter changed without entering joint config');
  }
  return draft.finish(false);
}

/**
 * Enters a joint configuration: the current voters become outgoing, and `changes` apply to the
 * incoming voters.
 */
export function enterJoint(base: ChangeBase, changes: readonly ConfChangeSingle[], autoLeave: boolean): ChangeResult {
  const { incoming, outgoing } = base.membership.voters;
  if (outgoing.length > 0) return rejected('config is already joint');
  // An empty voter set cannot form a quorum. The initial configuration comes from a snapshot.
  if (incoming.length === 0) return rejected("can't make a zero-voter config joint");
  const draft = new Draft(base);
  for (const id of incoming) draft.outgoing.add(id);
  draft.apply(changes);
  if (draft.incoming.size === 0) return rejected('removed all voters');
  return draft.finish(autoLeave);
}

/** Leaves a joint configuration: drops the outgoing voters and completes pending demotions. */
export function leaveJoint(base: ChangeBase): ChangeResult {
  if (base.membership.voters.outgoing.length === 0) return rejected("can't leave a non-joint config");
  const draft = new Draft(base);
  for (const id of draft.learnersNext) {
    draft.learners.add(id);
    draft.progress.get(id)!.learner = true;
  }
  draft.learnersNext.clear();
  for (const id of draft.outgoing) {
    if (!draft.incoming.has(id) && !draft.learners.has(id)) draft.progress.delete(id);
  }
  draft.outgoing.clear();
  return draft.finish(false);
}

/** Restores the membership from a `ConfState`, after a restart or a snapshot. */
export function restoreMembership(state: ConfState, base: Omit<ChangeBase, 'membership' | 'progress'>): ChangeResult {
  const membership: Membership = {
    voters: { incoming: sortedIds(state.voters), outgoing: sortedIds(state.votersOutgoing) },
    learners: sortedIds(state.learners),
    learnersNext: sortedIds(state.learnersNext),
    autoLeave: state.autoLeave,
  };
  const draft = new Draft({ ...base, membership, progress: new Map() });
  for (const id of [...draft.incoming, ...draft.outgoing]) draft.track(id, false);
  for (const id of draft.learners) draft.track(id, true);
  return draft.finish(state.autoLeave);
}

/** Returns the configuration that follows `state` after a committed change, without a Raft node. */
export function nextConfState(state: ConfState, change: ConfChangeV2): ConfState {
  // These affect only the progress map, which is discarded.
  const base = { lastIndex: 0, inflightLimits: { countMax: 1, bytesMax: 1 } };
  const before = restoreMembership(state, base);
  const after = before.ok ? applyChange({ ...base, ...before }, change) : before;
  invariant(after.ok, 'a committed change does not fit the stored configuration', {
    reason: after.ok ? '' : after.reason,
  });
  return confStateOf(after.membership);
}

/** A mutable copy of a membership, used while a change is applied. */
class Draft {
  readonly incoming: Set<MemberId>;
  readonly outgoing: Set<MemberId>;
  readonly learners: Set<MemberId>;
  readonly learnersNext: Set<MemberId>;
  readonly progress = new Map<MemberId, Progress>();
  readonly #base: ChangeBase;

  constructor(base: ChangeBase) {
    const { voters, learners, learnersNext } = base.membership;
    this.#base = base;
    this.incoming = new Set(voters.incoming);
    this.outgoing = new Set(voters.outgoing);
    this.learners = new Set(learners);
    this.learnersNext = new Set(learnersNext);
    for (const [id, progress] of base.progress) this.progress.set(id, progress.clone());
  }

  apply(changes: readonly ConfChangeSingle[]): void {
    for (const { type, nodeId } of changes) {
      // The application cancels a committed change by setting its node id to 0.
      if (nodeId === 0n) continue;
      if (type === ConfChangeType.CONF_CHANGE_ADD_NODE) this.#makeVoter(nodeId);
      else if (type === ConfChangeType.CONF_CHANGE_ADD_LEARNER_NODE) this.#makeLearner(nodeId);
      else if (type === ConfChangeType.CONF_CHANGE_REMOVE_NODE) this.#remove(nodeId);
      // An update only changes member metadata, which Raft does not track.
    }
  }

  finish(autoLeave: boolean): ChangeResult {
    const membership: Membership = {
      voters: { incoming: sortedIds(this.incoming), outgoing: sortedIds(this.outgoing) },
      learners: sortedIds(this.learners),
      learnersNext: sortedIds(this.learnersNext),
      autoLeave,
    };
    checkMembership(membership, this.progress);
    return { ok: true, membership, progress: this.progress };
  }

  /** Starts tracking a member's progress. */
  track(id: MemberId, learner: boolean): void {
    if (this.progress.has(id)) return;
    const { lastIndex, inflightLimits } = this.#base;
    // Mark it active, or a quorum check right after it joins could make the leader step down.
    const inflights = new Inflights(inflightLimits);
    const next = Math.max(lastIndex, 1);
    this.progress.set(id, new Progress({ match: 0, next, learner, recentActive: true, inflights }));
  }

  #makeVoter(id: MemberId): void {
    this.track(id, false);
    this.progress.get(id)!.learner = false;
    this.learners.delete(id);
    this.learnersNext.delete(id);
    this.incoming.add(id);
  }

  #makeLearner(id: MemberId): void {
    this.track(id, true);
    if (this.learners.has(id)) return;
    this.incoming.delete(id);
    // An outgoing voter keeps voting until the joint configuration is left.
    if (this.outgoing.has(id)) {
      this.learnersNext.add(id);
    } else {
      this.progress.get(id)!.learner = true;
      this.learners.add(id);
    }
  }

  #remove(id: MemberId): void {
    this.incoming.delete(id);
    this.learners.delete(id);
    this.learnersNext.delete(id);
    if (!this.outgoing.has(id)) this.progress.delete(id);
  }
}

function rejected(reason: string): ChangeResult {
  return { ok: false, reason };
}

/** Returns the size of the symmetric difference of two id sets. */
function differences(before: readonly MemberId[], after: ReadonlySet<MemberId>): number {
  let common = 0;
  for (const id of before) if (after.has(id)) common++;
  return before.length - common + after.size - common;
}
