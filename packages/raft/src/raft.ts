/**
 * The Raft state of a member and the rules common to all roles: term handling, role transitions,
 * the randomized election timeout and appending entries. Role-specific message handling is in
 * step-leader, step-follower and election.
 *
 * The core is deterministic: it reads no clock, uses only the injected Random, and does no I/O. Its
 * output is two message lists. `messages` can be sent immediately. `messagesAfterAppend`
 * acknowledge an append or a vote, so they must wait until all earlier writes are durable. This
 * includes messages to the member itself: a leader counts its own copy only once it is on disk.
 */
import { formatId, invariant, type Logger, type MemberId, noMember } from '@quorate/base';
import type { Entry, HardState, Message } from '@quorate/proto';
import { restoreMembership } from './confchange.ts';
import { type RaftConfig, type ResolvedConfig, resolveConfig } from './config.ts';
import { Campaign, campaignTransferContext, handleVoteRequest, hup, learnCommit, rejectVote } from './election.ts';
import { RaftLog } from './raft-log.ts';
import type { RaftState, StepResult } from './raft-state.ts';
import { ReadConfirmations, type ReadRequest } from './read-confirmations.ts';
import { leaveJointWhenApplied, switchMembership } from './reconfigure.ts';
import { stepCandidate, stepFollower } from './step-follower.ts';
import { stepLeader } from './step-leader.ts';
import { ProgressTracker } from './tracker.ts';
import {
  EntryType,
  entriesSizeBytes,
  MessageType,
  messageTypeName,
  newEntry,
  newMessage,
  payloadSizeBytes,
  type ReadState,
  Role,
} from './types.ts';

export class Raft implements RaftState {
  readonly id: MemberId;
  readonly config: ResolvedConfig;
  readonly logger: Logger;
  readonly log: RaftLog;
  readonly tracker: ProgressTracker;
  readonly readConfirmations: ReadConfirmations;

  term = 0;
  vote: MemberId = noMember;
  role: Role = Role.follower;
  leader: MemberId = noMember;
  learner = false;

  /** Messages that can be sent immediately. */
  messages: Message[] = [];
  /** Messages that must wait until all earlier writes are durable. */
  messagesAfterAppend: Message[] = [];
  /** Confirmed ReadIndex requests of the local member. */
  readStates: ReadState[] = [];
  /** Reads that reached a leader before the first commit of its term. */
  earlyReads: ReadRequest[] = [];

  /**
   * Target of the leadership transfer in progress, or 0n. Proposals are dropped during a transfer
   * (thesis 3.10).
   */
  leadTransferee: MemberId = noMember;
  /** Index of this leader's first entry. */
  termStart = 0;
  /** No further configuration change may be appended before this index is applied. */
  pendingConfIndex = 0;
  /**
   * Payload bytes of proposed but unapplied entries on the leader. This is an estimate, exact only
   * when no proposals are outstanding.
   */
  uncommittedBytes = 0;

  /** Ticks since the last election timeout (on the leader) or the last message from the leader. */
  electionElapsed = 0;
  /** Ticks since the last heartbeat was sent. */
  heartbeatElapsed = 0;
  /** Ticks since the current leadership transfer started. */
  transferElapsed = 0;
  /** Randomized in [electionTicks, 2 * electionTicks) whenever the role or term changes. */
  randomizedElectionTicks = 0;

  constructor(options: RaftConfig) {
    const config = resolveConfig(options);
    this.id = config.id;
    this.config = config;
    this.logger = config.logger.with({ raft: formatId(config.id) });
    this.log = new RaftLog(config.storage, this.logger, config.maxCommittedSizePerReady);
    this.tracker = new ProgressTracker({ countMax: config.maxInflightMsgs, bytesMax: config.maxInflightBytes });
    this.readConfirmations = new ReadConfirmations(this.id);
    this.#restore();
    this.becomeFollower(this.term, noMember);
  }

  #restore(): void {
    const { hardState, confState } = this.config.storage.initialState();
    const { inflightLimits } = this.tracker;
    const restored = restoreMembership(confState, { lastIndex: this.log.lastIndex(), inflightLimits });
    invariant(restored.ok, 'the stored configuration cannot be restored');
    switchMembership(this, restored.membership, restored.progress);
    this.term = hardState.term;
    this.vote = hardState.vote;
    // The stored commit index is not always synced and may lag. Compacted and applied entries are
    // committed, and configuration changes in the log may imply a higher index.
    this.log.commitTo(hardState.commit);
    this.log.commitTo(this.log.provenByConfChanges());
    const { applied } = this.config;
    if (applied === 0) return;
    this.log.commitTo(applied);
    this.log.appliedTo(applied, 0);
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  /** Whether this member can become leader: it is a voter and has no pending snapshot. */
  get promotable(): boolean {
    const progress = this.tracker.progress.get(this.id);
    return progress !== undefined && !progress.learner && !this.log.hasPendingSnapshot();
  }

  /**
   * Whether this leader has committed an entry in its term. Until then, its commit index may be
   * stale (thesis 6.4, step 1).
   */
  get committedInTerm(): boolean {
    return this.log.committed >= this.termStart;
  }

  // ── roles ──

  becomeFollower(term: number, leader: MemberId): void {
    this.#reset(term);
    this.leader = leader;
    this.role = Role.follower;
    this.logger.info('became follower', { term });
  }

  becomeCandidate(): void {
    invariant(this.role !== Role.leader, 'a leader cannot become candidate');
    this.#reset(this.term + 1);
    this.vote = this.id;
    this.role = Role.candidate;
    this.logger.info('became candidate', { term: this.term });
  }

  /** Becomes a pre-candidate without changing the term or the vote (thesis 9.6). */
  becomePreCandidate(): void {
    invariant(this.role !== Role.leader, 'a leader cannot become pre-candidate');
    this.tracker.resetVotes();
    this.leader = noMember;
    this.role = Role.preCandidate;
    this.logger.info('became pre-candidate', { term: this.term });
  }

  becomeLeader(): void {
    invariant(this.role !== Role.follower, 'a follower cannot become leader');
    this.#reset(this.term);
    this.leader = this.id;
    this.role = Role.leader;
    const own = this.tracker.progress.get(this.id)!;
    own.becomeReplicate();
    own.recentActive = true;
    // The unapplied entries may include a configuration change, so block new changes until all of
    // them are applied.
    this.pendingConfIndex = this.log.lastIndex();
    // Committing an entry of this term also commits those of earlier terms (thesis 3.6.2).
    const appended = this.appendEntries([newEntry(EntryType.ENTRY_NORMAL, this.config.firstEntryData())]);
    invariant(appended, 'the first entry of a term was dropped');
    this.termStart = this.log.lastIndex();
    this.logger.info('became leader', { term: this.term });
  }

  #reset(term: number): void {
    if (this.term !== term) {
      invariant(term > this.term, 'term decreased', { term, current: this.term });
      this.term = term;
      this.vote = noMember;
    }
    this.leader = noMember;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    const { electionTicks, random } = this.config;
    this.randomizedElectionTicks = electionTicks + random.below(electionTicks);
    this.abortLeaderTransfer();
    this.tracker.resetVotes();
    this.tracker.resetProgress(this.id, this.log.lastIndex());
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    this.readConfirmations.reset();
    this.earlyReads = [];
  }

  abortLeaderTransfer(): void {
    this.leadTransferee = noMember;
  }

  // ── time ──

  tick(): void {
    if (this.role === Role.leader) this.#tickLeader();
    else this.#tickElection();
  }

  #tickElection(): void {
    this.electionElapsed++;
    if (this.electionElapsed < this.randomizedElectionTicks || !this.promotable) return;
    this.electionElapsed = 0;
    this.step(this.#own(MessageType.MSG_HUP));
  }

  #tickLeader(): void {
    this.heartbeatElapsed++;
    this.electionElapsed++;
    this.#tickTransfer();
    if (this.electionElapsed >= this.config.electionTicks) {
      this.electionElapsed = 0;
      if (this.config.checkQuorum) this.step(this.#own(MessageType.MSG_CHECK_QUORUM));
    }
    if (this.role !== Role.leader || this.heartbeatElapsed < this.config.heartbeatTicks) return;
    this.heartbeatElapsed = 0;
    this.step(this.#own(MessageType.MSG_BEAT));
  }

  /**
   * Aborts a leadership transfer that takes longer than an election timeout, so that the leader
   * accepts proposals again (thesis 3.10).
   */
  #tickTransfer(): void {
    if (this.leadTransferee === noMember || ++this.transferElapsed < this.config.electionTicks) return;
    this.logger.info('aborted the leadership transfer', { to: formatId(this.leadTransferee) });
    this.abortLeaderTransfer();
    leaveJointWhenApplied(this);
  }

  #own(type: number): Message {
    const message = newMessage(type, this.id);
    message.from = this.id;
    return message;
  }

  // ── messages ──

  /** Processes a message from a peer or from the local member. */
  step(message: Message): StepResult {
    if (message.reject && isVoteResponse(message.type)) learnCommit(this, message.context);
    if (message.term !== 0 && !this.#admitTerm(message)) return 'taken';
    switch (message.type) {
      case MessageType.MSG_HUP:
        hup(this, this.config.preVote ? Campaign.preElection : Campaign.election);
        return 'taken';
      case MessageType.MSG_STORAGE_APPEND_RESP:
        if (message.index !== 0) this.log.unstable.stableTo(message.index, message.logTerm);
        this.#snapshotStored(message);
        return 'taken';
      case MessageType.MSG_STORAGE_APPLY_RESP:
        this.#entriesApplied(message.entries);
        return 'taken';
      case MessageType.MSG_VOTE:
      case MessageType.MSG_PRE_VOTE:
        handleVoteRequest(this, message);
        return 'taken';
    }
    if (this.role === Role.leader) return stepLeader(this, message);
    return this.role === Role.follower ? stepFollower(this, message) : stepCandidate(this, message);
  }

  /**
   * Steps down on a higher term and handles lower terms. Returns false if the message needs no
   * further processing.
   */
  #admitTerm(message: Message): boolean {
    const { type, term } = message;
    if (term === this.term) return true;
    if (term < this.term) {
      this.#handleLowerTerm(message);
      return false;
    }
    if (type === MessageType.MSG_VOTE || type === MessageType.MSG_PRE_VOTE) {
      if (this.#hasRecentLeader() && !message.context.equals(campaignTransferContext)) {
        this.logger.info('ignored a vote request: a leader was heard from recently', { from: formatId(message.from) });
        return false;
      }
    }
    // Neither a pre-vote request nor its grant, which carries the requested term, changes the local
    // term.
    if (type === MessageType.MSG_PRE_VOTE) return true;
    if (type === MessageType.MSG_PRE_VOTE_RESP && !message.reject) return true;
    const fields = { type: messageTypeName(type), from: formatId(message.from), term };
    this.logger.info('received a message with a higher term', fields);
    const fromLeader =
      type === MessageType.MSG_APP || type === MessageType.MSG_HEARTBEAT || type === MessageType.MSG_SNAP;
    this.becomeFollower(term, fromLeader ? message.from : noMember);
    return true;
  }

  /**
   * Returns whether the leader was heard from within an election timeout, in which case vote
   * requests are ignored (thesis 4.2.3).
   */
  #hasRecentLeader(): boolean {
    const { checkQuorum, electionTicks } = this.config;
    return checkQuorum && this.leader !== noMember && this.electionElapsed < electionTicks;
  }

  #handleLowerTerm(message: Message): void {
    const { checkQuorum, preVote } = this.config;
    switch (message.type) {
      case MessageType.MSG_HEARTBEAT:
      case MessageType.MSG_APP:
        // The sender is a deposed leader, or this member raised its term while partitioned. If
        // peers ignore its vote requests, or it can no longer campaign, it would be stuck at the
        // higher term. Responding with that term makes the leader step down, and the next election
        // includes all members.
        if (checkQuorum || preVote || !this.promotable) this.send(newMessage(MessageType.MSG_APP_RESP, message.from));
        return;
      case MessageType.MSG_VOTE:
      case MessageType.MSG_PRE_VOTE:
        // Send the candidate the current term and commit index. It may be the only electable
        // member, and it would never catch up if the others raised their terms at the same rate.
        rejectVote(this, message);
        return;
      case MessageType.MSG_STORAGE_APPEND_RESP:
        // Ignore the entry acknowledgment (ABA problem): a later term may have overwritten the
        // entries, and yet another may have restored the same index and term while that write is
        // still in progress. Only acknowledgments from the current term make entries stable, and
        // every append requests one while any entry is unstable. A snapshot is committed state, so
        // it is valid in any term.
        this.#snapshotStored(message);
        return;
      default:
        this.logger.debug('ignored a message with a lower term', { type: message.type, from: formatId(message.from) });
    }
  }

  /** Queues a message, filling in its term and sender. */
  send(message: Message): void {
    if (message.from === noMember) message.from = this.id;
    const { type } = message;
    switch (type) {
      case MessageType.MSG_VOTE:
      case MessageType.MSG_PRE_VOTE:
      case MessageType.MSG_VOTE_RESP:
      case MessageType.MSG_PRE_VOTE_RESP:
        invariant(message.term !== 0, 'vote message has no term');
        break;
      case MessageType.MSG_PROP:
      case MessageType.MSG_READ_INDEX:
        // These are forwarded to the leader and carry no term.
        break;
      default:
        invariant(message.term === 0, 'term must not be set before a message is sent', { type });
        message.term = this.term;
    }
    if (
      type === MessageType.MSG_APP_RESP ||
      type === MessageType.MSG_VOTE_RESP ||
      type === MessageType.MSG_PRE_VOTE_RESP
    ) {
      this.messagesAfterAppend.push(message);
      return;
    }
    invariant(message.to !== this.id, 'message addressed to the local member', { type });
    this.messages.push(message);
  }

  // ── log ──

  /**
   * Appends entries on the leader, assigning their term and index. Returns false if they would
   * exceed the uncommitted size limit.
   */
  appendEntries(entries: readonly Entry[]): boolean {
    if (!this.#admitBytes(payloadSizeBytes(entries))) return false;
    const last = this.log.lastIndex();
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      entry.term = this.term;
      entry.index = last + 1 + i;
    }
    this.log.append(entries);
    // The leader's own acknowledgment is delivered once the entries are durable.
    const ack = newMessage(MessageType.MSG_APP_RESP, this.id);
    ack.index = last + entries.length;
    this.send(ack);
    return true;
  }

  /**
   * Counts a proposal against the uncommitted size limit. Any size is accepted when nothing is
   * outstanding. Empty entries are always accepted, because the one that leaves a joint
   * configuration must not be dropped.
   */
  #admitBytes(bytes: number): boolean {
    const outstanding = this.uncommittedBytes;
    if (outstanding > 0 && bytes > 0 && outstanding + bytes > this.config.maxUncommittedEntriesSize) return false;
    this.uncommittedBytes = outstanding + bytes;
    return true;
  }

  /** Records that the state machine applied `entries`. */
  #entriesApplied(entries: readonly Entry[]): void {
    const last = entries[entries.length - 1];
    if (last === undefined) return;
    this.#appliedTo(last.index, entriesSizeBytes(entries));
    // Clamp at zero, because entries from earlier leaders were never counted.
    this.uncommittedBytes = Math.max(0, this.uncommittedBytes - payloadSizeBytes(entries));
  }

  #snapshotStored(message: Message): void {
    const metadata = message.snapshot?.metadata;
    if (metadata === undefined) return;
    this.log.unstable.stableSnapshotTo(metadata.index);
    this.#appliedTo(metadata.index, 0);
  }

  /**
   * Advances the applied index. If a snapshot superseded the entries, this only releases their
   * bytes.
   */
  #appliedTo(index: number, bytes: number): void {
    this.log.appliedTo(Math.max(index, this.log.applied), bytes);
    leaveJointWhenApplied(this);
  }
}

function isVoteResponse(type: number): boolean {
  return type === MessageType.MSG_VOTE_RESP || type === MessageType.MSG_PRE_VOTE_RESP;
}
