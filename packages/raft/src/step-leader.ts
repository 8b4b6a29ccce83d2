/**
 * Message handling for the leader: proposals, reads, leadership transfers, follower responses and
 * check-quorum. Each message type has one handler. Responses from non-members are ignored.
 */
import { formatId, invariant, noMember } from '@quorate/base';
import type { Entry, Message } from '@quorate/proto';
import { type Progress, ProgressState } from './progress.ts';
import type { RaftState, StepResult } from './raft-state.ts';
import { broadcastHeartbeat, read, respondToConfirmedReads } from './read-index.ts';
import { confChangeRejection } from './reconfigure.ts';
import { advanceCommit, broadcastAppend, maybeSendAppend, sendRemaining } from './replication.ts';
import type { Peer } from './tracker.ts';
import { EntryType, emptyBytes, MessageType, newEntry, newMessage } from './types.ts';

/** Handles a message on the leader. */
export function stepLeader(raft: RaftState, message: Message): StepResult {
  switch (message.type) {
    case MessageType.MSG_BEAT:
      for (const { progress } of raft.tracker.peers) progress.startHeartbeatInterval();
      broadcastHeartbeat(raft);
      return 'taken';
    case MessageType.MSG_CHECK_QUORUM:
      checkQuorum(raft);
      return 'taken';
    case MessageType.MSG_PROP:
      return propose(raft, message.entries);
    case MessageType.MSG_READ_INDEX:
      return read(raft, { from: message.from, context: message.context, term: message.logTerm });
    case MessageType.MSG_FORGET_LEADER:
      return 'taken';
  }
  const progress = raft.tracker.progress.get(message.from);
  if (progress === undefined) {
    raft.logger.debug('ignored a message from an unknown member', { from: formatId(message.from), type: message.type });
    return message.type === MessageType.MSG_TRANSFER_LEADER ? 'dropped' : 'taken';
  }
  const peer: Peer = { id: message.from, progress };
  switch (message.type) {
    case MessageType.MSG_APP_RESP:
      if (message.reject) appendRejected(raft, peer, message);
      else appendAccepted(raft, peer, message.index);
      return 'taken';
    case MessageType.MSG_HEARTBEAT_RESP:
      handleHeartbeatResponse(raft, peer, message.context);
      return 'taken';
    case MessageType.MSG_SNAP_STATUS:
      snapshotReported(raft, progress, message);
      return 'taken';
    case MessageType.MSG_UNREACHABLE:
      progress.lostInFlight();
      raft.logger.debug('member is unreachable', { id: formatId(message.from) });
      return 'taken';
    case MessageType.MSG_TRANSFER_LEADER:
      return transferLeader(raft, peer);
    default:
      return 'taken';
  }
}

function checkQuorum(raft: RaftState): void {
  const { tracker, term } = raft;
  if (!tracker.quorumActive()) {
    raft.logger.warn('stepping down: no contact with a quorum', { term });
    raft.becomeFollower(term, noMember);
  }
  for (const { id, progress } of tracker.peers) if (id !== raft.id) progress.recentActive = false;
}

// ── proposals ──

function propose(raft: RaftState, entries: Entry[]): StepResult {
  // A removed leader must not append to the log.
  if (!raft.tracker.progress.has(raft.id)) return 'dropped';
  if (raft.leadTransferee !== noMember) {
    raft.logger.debug('dropped a proposal: leadership is being transferred', { to: formatId(raft.leadTransferee) });
    return 'dropped';
  }
  const before = raft.pendingConfIndex;
  let rejected = false;
  for (let i = 0; i < entries.length; i++) {
    if (entries[i]!.type === EntryType.ENTRY_NORMAL) continue;
    const reason = confChangeRejection(raft, entries[i]!);
    if (reason === undefined) {
      raft.pendingConfIndex = raft.log.lastIndex() + i + 1;
      continue;
    }
    raft.logger.info('rejected a configuration change', { reason });
    // Append an empty entry instead, so that the forwarding member sees the log advance.
    entries[i] = newEntry(EntryType.ENTRY_NORMAL, emptyBytes);
    rejected = true;
  }
  if (!raft.appendEntries(entries)) {
    raft.pendingConfIndex = before;
    return 'dropped';
  }
  broadcastAppend(raft);
  return rejected ? 'rejected' : 'taken';
}

// ── responses ──

function appendAccepted(raft: RaftState, peer: Peer, index: number): void {
  const { id, progress } = peer;
  progress.recentActive = true;
  // A response that does not advance match still ends a probe, since the logs match up to there. It
  // does not end snapshot state, where match is too low.
  // Index 0 is also the response to a delayed message of an earlier term, and then says nothing about
  // the log. Replicating from index 1 would resend the whole log, or a snapshot.
  const isPosition = index > 0 || progress.next === 1;
  const probeSucceeded = progress.state === ProgressState.probe && progress.match === index && isPosition;
  if (!progress.maybeUpdate(index) && !probeSucceeded) return;
  invariant(index <= raft.log.lastIndex(), 'a member acknowledged entries beyond the log', { id, index });
  advanceProgress(raft, peer, index);
  const committed = advanceCommit(raft);
  if (id === raft.id) return;
  if (!committed && progress.canBumpCommit(raft.log.committed)) maybeSendAppend(raft, peer, true);
  // The response freed window capacity, possibly for several messages.
  sendRemaining(raft, peer);
  if (id === raft.leadTransferee && progress.match === raft.log.lastIndex()) sendTimeoutNow(raft);
}

function advanceProgress(raft: RaftState, peer: Peer, index: number): void {
  const { progress } = peer;
  switch (progress.state) {
    case ProgressState.probe:
      progress.becomeReplicate();
      return;
    case ProgressState.snapshot:
      // The follower can catch up from the log at this point, whether or not the snapshot arrived.
      if (progress.match + 1 < raft.log.firstIndex()) return;
      progress.becomeProbe();
      progress.becomeReplicate();
      raft.logger.debug('member no longer needs a snapshot', { id: formatId(peer.id), match: progress.match });
      return;
    case ProgressState.replicate:
      progress.inflights.freeTo(index);
  }
}

function appendRejected(raft: RaftState, peer: Peer, message: Message): void {
  const { id, progress } = peer;
  progress.recentActive = true;
  const { index, rejectHint, logTerm } = message;
  raft.logger.debug('append was rejected', { from: formatId(id), index, hint: rejectHint });
  // The hint is the follower's last possible match and its term. Skip local entries with higher
  // terms (thesis 3.5).
  const hint = logTerm > 0 ? raft.log.findConflictByTerm(rejectHint, logTerm).index : rejectHint;
  if (!progress.maybeDecreaseTo(index, hint)) return;
  if (progress.state === ProgressState.replicate) progress.becomeProbe();
  maybeSendAppend(raft, peer, true);
}

function handleHeartbeatResponse(raft: RaftState, peer: Peer, context: Buffer): void {
  const { id, progress } = peer;
  progress.recentActive = true;
  // Send an append to a lagging follower, which also detects lost in-flight messages. A follower in
  // probe state gets one even when caught up, so that it can leave that state.
  const isLagging = progress.match < raft.log.lastIndex() || progress.state === ProgressState.probe;
  if (isLagging && progress.takeRetry()) maybeSendAppend(raft, peer, true);
  if (context.length === 0) return;
  raft.readConfirmations.acknowledge(id, context);
  respondToConfirmedReads(raft);
}

// ── status reports ──

function snapshotReported(raft: RaftState, progress: Progress, message: Message): void {
  if (progress.state !== ProgressState.snapshot) return;
  // The snapshot failed, so probe from the match index.
  if (message.reject) progress.pendingSnapshot = 0;
  progress.becomeProbe();
  // On success, wait for the follower's response. On failure, wait a heartbeat interval before
  // retrying.
  progress.pause();
  raft.logger.debug('received a snapshot status report', { id: formatId(message.from), failed: message.reject });
}

// ── leadership transfer ──

function transferLeader(raft: RaftState, peer: Peer): StepResult {
  const { id, progress } = peer;
  if (progress.learner || id === raft.id) return 'dropped';
  if (raft.leadTransferee === id) return 'taken';
  raft.logger.info('transferring leadership', { to: formatId(id), term: raft.term });
  raft.leadTransferee = id;
  raft.transferElapsed = 0;
  if (progress.match === raft.log.lastIndex()) sendTimeoutNow(raft);
  else maybeSendAppend(raft, peer, true);
  return 'taken';
}

/** Tells the caught-up transferee to campaign immediately (thesis 3.10). */
function sendTimeoutNow(raft: RaftState): void {
  raft.send(newMessage(MessageType.MSG_TIMEOUT_NOW, raft.leadTransferee));
}
