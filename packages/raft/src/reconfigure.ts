/**
 * Validates proposed configuration changes and applies committed ones. A configuration takes effect
 * when its entry is applied, not when it is appended. To keep quorums overlapping, the log holds at
 * most one unapplied change (Raft thesis 4.1).
 */
import { formatId, invariant, noMember } from '@quorate/base';
import type { ConfChangeV2, ConfState, Entry } from '@quorate/proto';
import { applyChange, asV2, type ChangeBase, leaveJointChange, leavesJoint } from './confchange.ts';
import type { RaftState } from './raft-state.ts';
import { respondToConfirmedReads } from './read-index.ts';
import { advanceCommit, maybeSendAppend } from './replication.ts';
import type { Membership, ProgressMap } from './tracker.ts';
import { EntryType, emptyBytes, MessageType, newEntry, newMessage, Role } from './types.ts';

/** Returns why the change in `entry` cannot be appended, or undefined if it can. */
export function confChangeRejection(raft: RaftState, entry: Entry): string | undefined {
  const { tracker, log } = raft;
  if (raft.pendingConfIndex > log.applied) return 'an earlier configuration change may still be pending';
  // A leader must first commit in its own term. Otherwise, leaders of different terms could each
  // append a change to the same configuration and reach disjoint quorums (Ongaro, raft-dev 2015).
  // This cannot happen with a single voter.
  if (!raft.committedInTerm && !tracker.isSingleton) return 'nothing is committed in this term yet';
  const change = decodeChange(raft, entry);
  if (change === undefined) return 'malformed configuration change';
  if (tracker.isJoint && !leavesJoint(change)) return 'must transition out of joint config first';
  if (!tracker.isJoint && change.changes.length === 0) return 'not in joint state; refusing empty conf change';
  const result = applyChange(changeBase(raft), change);
  return result.ok ? undefined : result.reason;
}

/**
 * Decodes a proposed change. Any member can propose, so malformed payloads are rejected before they
 * reach the log.
 */
function decodeChange(raft: RaftState, entry: Entry): ConfChangeV2 | undefined {
  const { v1, v2 } = raft.config.confChangeCodec;
  // An empty payload is the empty change, whatever the codec.
  if (entry.type === EntryType.ENTRY_CONF_CHANGE_V2 && entry.data.length === 0) return leaveJointChange();
  try {
    return entry.type === EntryType.ENTRY_CONF_CHANGE ? asV2(v1.decode(entry.data)) : v2.decode(entry.data);
  } catch (error) {
    raft.logger.warn('cannot decode a proposed configuration change', { error: String(error) });
    return undefined;
  }
}

function changeBase(raft: RaftState): ChangeBase {
  const { membership, progress, inflightLimits } = raft.tracker;
  return { membership, progress, lastIndex: raft.log.lastIndex(), inflightLimits };
}

/**
 * Applies a committed change. Failure is an invariant violation, because every member would fail on
 * the same entry.
 */
export function applyConfChange(raft: RaftState, change: ConfChangeV2): ConfState {
  const result = applyChange(changeBase(raft), change);
  invariant(result.ok, 'a committed configuration change cannot be applied', {
    reason: result.ok ? '' : result.reason,
  });
  switchMembership(raft, result.membership, result.progress);
  if (raft.role === Role.leader) actOnMembership(raft);
  return raft.tracker.confState();
}

/** Replaces the configuration and progress, and updates the local learner flag. */
export function switchMembership(raft: RaftState, membership: Membership, progress: ProgressMap): void {
  raft.tracker.switchTo(membership, progress);
  raft.learner = progress.get(raft.id)?.learner ?? false;
  const { voters, learners } = membership;
  raft.logger.info('switched configuration', {
    voters: voters.incoming.map(formatId).join(' '),
    outgoing: voters.outgoing.map(formatId).join(' '),
    learners: learners.map(formatId).join(' '),
  });
}

/** Adapts a leader to a configuration that just took effect. */
function actOnMembership(raft: RaftState): void {
  const { tracker } = raft;
  const own = tracker.progress.get(raft.id);
  if (own === undefined || own.learner) {
    // A removed or demoted leader steps down immediately.
    raft.becomeFollower(raft.term, noMember);
    return;
  }
  // The quorum for entries and reads may be smaller now.
  if (!advanceCommit(raft)) {
    // New members should not have to wait for the next proposal or heartbeat.
    for (const peer of tracker.peers) if (peer.id !== raft.id) maybeSendAppend(raft, peer, false);
  }
  respondToConfirmedReads(raft);
  if (raft.leadTransferee !== noMember && !tracker.isVoter(raft.leadTransferee)) raft.abortLeaderTransfer();
}

/**
 * Proposes leaving an auto-leave joint configuration once the change that entered it is applied.
 * The leader calls this after applying entries and after aborting a transfer, which blocks
 * proposals. A duplicate proposal would be rejected.
 */
export function leaveJointWhenApplied(raft: RaftState): void {
  if (raft.role !== Role.leader || !raft.tracker.membership.autoLeave) return;
  // The proposal would be rejected before the first commit of the term.
  if (raft.log.applied < raft.pendingConfIndex || !raft.committedInTerm) return;
  const proposal = newMessage(MessageType.MSG_PROP, raft.id);
  proposal.from = raft.id;
  proposal.entries = [newEntry(EntryType.ENTRY_CONF_CHANGE_V2, emptyBytes)];
  const result = raft.step(proposal);
  raft.logger.info('leaving the joint configuration', { result });
}
