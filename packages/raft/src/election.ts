/**
 * Leader election: starting campaigns and handling vote and pre-vote messages. With pre-vote, a
 * campaign has two rounds. The first records no vote and does not increment the term, so a
 * partitioned member cannot disrupt the cluster when it rejoins (Raft thesis 9.6).
 */
import { formatId, noMember } from '@quorate/base';
import type { Message } from '@quorate/proto';
import { jointIds, VoteResult } from './quorum.ts';
import type { RaftState } from './raft-state.ts';
import { broadcastAppend } from './replication.ts';
import { emptyBytes, MessageType, newMessage, Role } from './types.ts';

/**
 * Campaign types: a pre-vote round, a normal election, or an election for a leadership transfer.
 */
export const Campaign = { preElection: 0, election: 1, transfer: 2 } as const;
export type Campaign = (typeof Campaign)[keyof typeof Campaign];

/**
 * Context that marks vote requests of a leadership transfer. Members grant them even if they
 * recently heard from the leader.
 */
export const campaignTransferContext: Buffer = Buffer.from('CampaignTransfer');

/** Starts a campaign if this member is eligible to become leader. */
export function hup(raft: RaftState, campaign: Campaign): void {
  const { logger } = raft;
  if (raft.role === Role.leader) {
    logger.debug('not campaigning: already leader');
    return;
  }
  if (!raft.promotable) {
    logger.warn('cannot campaign: not a voter, or waiting for a snapshot');
    return;
  }
  // This member's view of the voter set may be stale.
  if (raft.log.hasUnappliedConfChange()) {
    logger.warn('cannot campaign: a committed configuration change is not applied yet', { term: raft.term });
    return;
  }
  logger.info('starting an election', { term: raft.term });
  startCampaign(raft, campaign);
}

function startCampaign(raft: RaftState, campaign: Campaign): void {
  const isPreVote = campaign === Campaign.preElection;
  if (isPreVote) raft.becomePreCandidate();
  else raft.becomeCandidate();
  // A pre-vote is requested for the next term.
  const term = isPreVote ? raft.term + 1 : raft.term;
  const index = raft.log.lastIndex();
  const logTerm = raft.log.lastTerm();
  for (const id of jointIds(raft.tracker.membership.voters)) {
    if (id === raft.id) {
      // The candidate's own vote only counts once it is durable, so it is sent as a response too.
      const vote = newMessage(isPreVote ? MessageType.MSG_PRE_VOTE_RESP : MessageType.MSG_VOTE_RESP, id);
      vote.term = term;
      raft.send(vote);
      continue;
    }
    const request = newMessage(isPreVote ? MessageType.MSG_PRE_VOTE : MessageType.MSG_VOTE, id);
    request.term = term;
    request.index = index;
    request.logTerm = logTerm;
    request.context = campaign === Campaign.transfer ? campaignTransferContext : emptyBytes;
    raft.send(request);
    raft.logger.info('sent a vote request', { to: formatId(id), term, index, logTerm });
  }
}

/**
 * Handles a vote or pre-vote request. It deliberately does not check that the candidate is in the
 * local configuration, and learners vote too: a member can be a voter before it learns of the
 * change, and its vote may be needed to elect the leader that replicates that change.
 */
export function handleVoteRequest(raft: RaftState, message: Message): void {
  const preVote = message.type === MessageType.MSG_PRE_VOTE;
  const { index, logTerm, from } = message;
  const canVote =
    raft.vote === from || (raft.vote === noMember && raft.leader === noMember) || (preVote && message.term > raft.term);
  if (!canVote || !raft.log.isUpToDate({ index, term: logTerm }) || !raft.config.mayVoteFor(message)) {
    rejectVote(raft, message);
    return;
  }
  const response = newMessage(preVote ? MessageType.MSG_PRE_VOTE_RESP : MessageType.MSG_VOTE_RESP, from);
  // Respond with the requested term, which for a pre-vote differs from the local term.
  response.term = message.term;
  raft.send(response);
  raft.logger.info('granted a vote', { to: formatId(from), term: message.term, preVote });
  if (preVote) return;
  raft.electionElapsed = 0;
  raft.vote = from;
}

/** Rejects a vote or pre-vote request, reporting the local term and commit position. */
export function rejectVote(raft: RaftState, message: Message): void {
  const preVote = message.type === MessageType.MSG_PRE_VOTE;
  const response = newMessage(preVote ? MessageType.MSG_PRE_VOTE_RESP : MessageType.MSG_VOTE_RESP, message.from);
  response.term = raft.term;
  response.reject = true;
  response.context = commitProof(raft);
  raft.send(response);
  raft.logger.info('rejected a vote request', { to: formatId(message.from), term: message.term, preVote });
}

/** Encoded size of an index or a term in a commit proof. */
const numberBytes = 6;

/** Encodes the index and term of the last committed entry for a vote rejection. */
function commitProof(raft: RaftState): Buffer {
  const { committed } = raft.log;
  const proof = Buffer.allocUnsafe(2 * numberBytes);
  proof.writeUIntBE(committed, 0, numberBytes);
  proof.writeUIntBE(raft.log.term(committed) ?? 0, numberBytes, numberBytes);
  return proof;
}

/**
 * Adopts the commit index from a vote rejection if the local log has that entry; committed entries
 * stay committed in every term.
 *
 * This matters when the rejecting member was removed or demoted and has a longer log, but the
 * candidate does not know that the change is committed. The candidate would otherwise wait forever
 * for a vote that it no longer needs. It must apply such a change before it can tell whose votes
 * count.
 */
export function learnCommit(raft: RaftState, proof: Buffer): void {
  if (raft.role === Role.leader || proof.length !== 2 * numberBytes) return;
  const index = proof.readUIntBE(0, numberBytes);
  const term = proof.readUIntBE(numberBytes, numberBytes);
  if (!raft.log.maybeCommit(index, term) || raft.role === Role.follower) return;
  if (raft.log.hasUnappliedConfChange()) raft.becomeFollower(raft.term, noMember);
}

/** Records a vote response and changes role once the election is decided. */
export function countVote(raft: RaftState, message: Message): void {
  raft.tracker.recordVote(message.from, !message.reject);
  const { granted, rejected, result } = raft.tracker.tallyVotes();
  raft.logger.info('received a vote', { from: formatId(message.from), granted, rejected });
  if (result === VoteResult.lost) {
    // A pre-vote response may carry a future term, so keep the local term.
    raft.becomeFollower(raft.term, noMember);
  } else if (result === VoteResult.won) {
    if (raft.role === Role.preCandidate) {
      startCampaign(raft, Campaign.election);
    } else if (raft.tracker.hasVoted(raft.id)) {
      // Until its own vote is durable, a leader could crash, forget the term and lead it again.
      raft.becomeLeader();
      broadcastAppend(raft);
    }
  }
}
