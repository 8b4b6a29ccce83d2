/**
 * The public interface of the Raft core. The caller feeds in ticks, messages and proposals, and
 * takes out Ready batches that describe the work to do. All methods are synchronous, and nothing
 * runs between calls.
 *
 *   asynchronous writes   while (hasReady()) { r = ready(); route r.messages; }
 *                         then step() the responses of the local threads
 *   synchronous writes    while (hasReady()) { r = ready(); save, send, apply r; advance(); }
 *
 * The server uses asynchronous writes. Synchronous writes exist for tests, because etcd's Raft test
 * scripts use both modes. Input between ready() and advance() appears in the next Ready.
 */
import { invariant, type MemberId, noMember } from '@quorate/base';
import type { ConfChange, ConfChangeV2, ConfState, Entry, HardState, Message } from '@quorate/proto';
import { asV2 } from './confchange.ts';
import type { RaftConfig } from './config.ts';
import { ProgressState, type ProgressView } from './progress.ts';
import { Raft } from './raft.ts';
import type { StepResult } from './raft-state.ts';
import { hedgeRead } from './read-index.ts';
import {
  mustSync,
  type Ready,
  softStateOf,
  storageAppend,
  storageAppendResponse,
  storageApply,
  storageApplyResponse,
} from './ready.ts';
import { applyConfChange } from './reconfigure.ts';
import { advanceCommit } from './replication.ts';
import { type RaftStatus, statusOf } from './status.ts';
import {
  EntryType,
  entriesSizeBytes,
  isEmptyHardState,
  isLocalThread,
  MessageType,
  newEntry,
  newMessage,
  Role,
  type SoftState,
} from './types.ts';

/**
 * Result of step(): a StepResult, or the reason the message was ignored.
 *
 * - `wrongTarget`: it is addressed to another member, possibly a previous owner of this address.
 * - `localOnly`: its type is never sent by peers, or it lacks a required term.
 * - `unknownPeer`: it is a response from a member outside the configuration.
 */
export type StepOutcome = StepResult | 'wrongTarget' | 'localOnly' | 'unknownPeer';

export class RawNode {
  /** The underlying state machine, exposed only for this package's tests. */
  readonly core: Raft;
  readonly #async: boolean;
  #softState: SoftState;
  #hardState: HardState;
  /** Self-addressed responses of the current Ready, which advance() steps. */
  #onAdvance: Message[] | undefined;

  constructor(config: RaftConfig) {
    this.core = new Raft(config);
    this.#async = this.core.config.asyncStorageWrites;
    this.#softState = softStateOf(this.core);
    this.#hardState = this.core.hardState;
  }

  // ── input ──

  /** Advances the logical clock by one tick. */
  tick(): void {
    this.core.tick();
  }

  /** Advances the election timer to one tick before the shortest timeout. Call it before the first tick. */
  fastForwardElection(): void {
    this.core.electionElapsed = this.core.config.electionTicks - 1;
  }

  /**
   * Processes a message from a peer or, with asynchronous writes, a response from a local thread.
   */
  step(message: Message): StepOutcome {
    const { type, from, to } = message;
    if (to !== this.core.id) return 'wrongTarget';
    const local = isLocalThread(from);
    if (!local && (isLocalType(type) || (message.term === 0 && !isTermless(type)))) return 'localOnly';
    if (isResponseType(type) && !local && !this.core.tracker.progress.has(from)) return 'unknownPeer';
    if (type === MessageType.MSG_PROP && message.entries.length === 0) return 'dropped';
    return this.core.step(message);
  }

  /**
   * Steps a snapshot message whose data is ready to install. Returns true if the snapshot was
   * accepted and will be in the next Ready, and false if it is not needed or its sender was
   * deposed.
   */
  restore(message: Message): boolean {
    this.step(message);
    const { snapshot } = this.core.log.unstable;
    return snapshot !== undefined && snapshot === message.snapshot;
  }

  /**
   * Proposes `data` and takes ownership of the buffer. Returns false if the proposal was dropped
   * because there is no leader, a transfer is in progress or a limit was reached.
   */
  propose(data: Buffer): boolean {
    return this.#propose([newEntry(EntryType.ENTRY_NORMAL, data)]) === 'taken';
  }

  /**
   * Proposes several payloads as one append, with one message per follower and one log write.
   * Either all or none are accepted.
   */
  proposeBatch(datas: readonly Buffer[]): boolean {
    if (datas.length === 0) return true;
    const entries: Entry[] = [];
    for (let i = 0; i < datas.length; i++) entries.push(newEntry(EntryType.ENTRY_NORMAL, datas[i]!));
    return this.#propose(entries) === 'taken';
  }

  /**
   * Proposes a configuration change. The leader returns `rejected` and appends an empty entry
   * instead if another change may be unapplied, the change is invalid for the current
   * configuration, or nothing is committed in this term yet. A follower only reports whether it
   * forwarded the change.
   */
  proposeConfChange(change: ConfChange | ConfChangeV2): StepResult {
    const { v1, v2 } = this.core.config.confChangeCodec;
    const entry =
      'changes' in change
        ? newEntry(EntryType.ENTRY_CONF_CHANGE_V2, v2.encode(change))
        : newEntry(EntryType.ENTRY_CONF_CHANGE, v1.encode(change));
    return this.#propose([entry]);
  }

  /**
   * Applies the committed configuration change at `index`. Call it in log order. To cancel a
   * committed change, apply one with member id 0 instead. Returns the new configuration, which must
   * be stored with the applied state. Returns undefined and does nothing if an accepted snapshot
   * already covers the entry; `nextConfState` then computes the configuration to store.
   */
  applyConfChange(change: ConfChange | ConfChangeV2, index: number): ConfState | undefined {
    if (index <= this.core.log.supersededTo()) return undefined;
    return applyConfChange(this.core, asV2(change));
  }

  /** Starts a campaign immediately if this member is eligible. */
  campaign(): void {
    this.core.step(this.#own(MessageType.MSG_HUP));
  }

  /**
   * Requests a read index for a linearizable read. The result arrives with `context` in the
   * readStates of a later Ready. The request can be lost; retry it with a new context. Returns
   * false if there is no leader or too many reads are pending.
   */
  readIndex(context: Buffer): boolean {
    const message = this.#own(MessageType.MSG_READ_INDEX);
    message.context = context;
    return this.core.step(message) === 'taken';
  }

  /**
   * Asks all members to confirm the pending reads, unless `round`, an earlier value of
   * {@link unhedgedRound}, is confirmed by now. Otherwise the next periodic heartbeat does so.
   */
  hedgeRead(round: number): void {
    hedgeRead(this.core, round);
  }

  /**
   * Requests a leadership transfer to `id`. Returns false if there is no leader, or if `id` cannot
   * lead or is already the leader.
   */
  transferLeader(id: MemberId): boolean {
    const message = this.#own(MessageType.MSG_TRANSFER_LEADER);
    message.from = id;
    return this.core.step(message) === 'taken';
  }

  /**
   * Steps down without choosing a successor, for example after a disk or CPU stall. Does nothing on
   * a non-leader.
   */
  stepDown(): void {
    if (this.core.role === Role.leader) this.core.becomeFollower(this.core.term, noMember);
  }

  /**
   * Forgets a leader that is suspected to be dead, so that this member can grant votes before its
   * election timeout.
   */
  forgetLeader(): void {
    this.core.step(this.#own(MessageType.MSG_FORGET_LEADER));
  }

  /** Sends heartbeats immediately. Does nothing on a non-leader. */
  beat(): void {
    if (this.core.role === Role.leader) this.core.step(this.#own(MessageType.MSG_BEAT));
  }

  /** Commits what `RaftConfig.commitLimit` now allows. Does nothing on a non-leader. */
  retryCommit(): void {
    if (this.core.role === Role.leader) advanceCommit(this.core);
  }

  /** Reports that a message to `id` could not be sent. */
  reportUnreachable(id: MemberId): void {
    const message = this.#own(MessageType.MSG_UNREACHABLE);
    message.from = id;
    this.core.step(message);
  }

  /**
   * Reports that the snapshot being sent to `id` is at `index`, newer than the message stated, so
   * that replication resumes after it. Otherwise it could resume at an index that is compacted by
   * then and trigger another snapshot.
   */
  reportSnapshotIndex(id: MemberId, index: number): void {
    const progress = this.core.tracker.progress.get(id);
    if (progress?.state === ProgressState.snapshot && index > progress.pendingSnapshot) progress.becomeSnapshot(index);
  }

  /**
   * Reports whether the snapshot for `id` was delivered. Must be called once for every snapshot
   * sent, or replication to `id` stays paused.
   */
  reportSnapshot(id: MemberId, ok: boolean): void {
    const message = this.#own(MessageType.MSG_SNAP_STATUS);
    message.from = id;
    message.reject = !ok;
    this.core.step(message);
  }

  #propose(entries: Entry[]): StepResult {
    const message = this.#own(MessageType.MSG_PROP);
    message.entries = entries;
    return this.core.step(message);
  }

  #own(type: number): Message {
    const message = newMessage(type, this.core.id);
    message.from = this.core.id;
    return message;
  }

  // ── output ──

  /** Returns whether ready() has work to return. Cheap to call. */
  hasReady(): boolean {
    const { core } = this;
    const { log } = core;
    return (
      core.messages.length > 0 ||
      core.messagesAfterAppend.length > 0 ||
      log.unstable.hasNextEntries() ||
      log.hasNextCommitted(!this.#async) ||
      core.readStates.length > 0 ||
      log.unstable.nextSnapshot() !== undefined ||
      this.#softStateChanged() ||
      this.#hardStateChanged()
    );
  }

  /**
   * Returns the next batch of work and marks it in progress. With synchronous writes, advance()
   * must follow.
   */
  ready(): Ready {
    invariant(this.#onAdvance === undefined, 'the previous Ready was not advanced');
    const { core } = this;
    const { log } = core;
    const hardState = this.#hardStateChanged() ? core.hardState : undefined;
    const entries = log.unstable.nextEntries();
    const snapshot = log.unstable.nextSnapshot();
    const ready: Ready = {
      softState: this.#softStateChanged() ? softStateOf(core) : undefined,
      hardState,
      entries,
      snapshot,
      readStates: core.readStates,
      committedEntries: log.nextCommitted(!this.#async),
      messages: core.messages,
      mustSync: mustSync(this.#hardState, { hardState, entries, snapshot }),
    };
    if (this.#async) this.#handOutStorageWork(ready);
    else this.#deferOwnResponses(ready);
    this.#accept(ready);
    return ready;
  }

  /** Acknowledges that the last Ready was processed. Only valid with synchronous writes. */
  advance(): void {
    const localResponses = this.#onAdvance;
    invariant(localResponses !== undefined, 'no Ready to advance');
    this.#onAdvance = undefined;
    for (const response of localResponses) this.core.step(response);
  }

  #handOutStorageWork(ready: Ready): void {
    const append = storageAppend(this.core, ready);
    if (append !== undefined) ready.messages.push(append);
    if (ready.committedEntries.length > 0) ready.messages.push(storageApply(this.core, ready.committedEntries));
  }

  /**
   * Defers self-addressed responses until advance(). Responses to peers are sent with the Ready.
   */
  #deferOwnResponses(ready: Ready): void {
    const { core } = this;
    const localResponses: Message[] = [];
    for (const message of core.messagesAfterAppend) {
      if (message.to === core.id) localResponses.push(message);
      else ready.messages.push(message);
    }
    const stored = storageAppendResponse(core, ready.snapshot);
    if (stored !== undefined) localResponses.push(stored);
    if (ready.committedEntries.length > 0) localResponses.push(storageApplyResponse(core, ready.committedEntries));
    this.#onAdvance = localResponses;
  }

  #accept(ready: Ready): void {
    const { core } = this;
    if (ready.softState !== undefined) this.#softState = ready.softState;
    if (ready.hardState !== undefined) this.#hardState = ready.hardState;
    core.readStates = [];
    core.messages = [];
    core.messagesAfterAppend = [];
    core.log.unstable.acceptInProgress();
    const { committedEntries } = ready;
    const last = committedEntries[committedEntries.length - 1];
    if (last !== undefined) core.log.acceptApplying(last.index, entriesSizeBytes(committedEntries), !this.#async);
  }

  #softStateChanged(): boolean {
    return this.core.leader !== this.#softState.leader || this.core.role !== this.#softState.role;
  }

  #hardStateChanged(): boolean {
    const { core } = this;
    const previous = this.#hardState;
    if (core.term === previous.term && core.vote === previous.vote && core.log.committed === previous.commit)
      return false;
    return !isEmptyHardState(core.hardState);
  }

  // ── accessors: cheap enough to call on every event loop iteration ──

  get id(): MemberId {
    return this.core.id;
  }

  get term(): number {
    return this.core.term;
  }

  /** The member that received this member's vote in this term; 0n if none did. */
  get vote(): MemberId {
    return this.core.vote;
  }

  /** The leader of this term; 0n when none is known. */
  get leader(): MemberId {
    return this.core.leader;
  }

  get hasLeader(): boolean {
    return this.core.leader !== noMember;
  }

  /**
   * Whether this member is a follower that has not heard from its leader for an election timeout.
   */
  get isLeaderSilent(): boolean {
    const { role, electionElapsed, config } = this.core;
    return role === Role.follower && this.hasLeader && electionElapsed >= config.electionTicks;
  }

  get role(): Role {
    return this.core.role;
  }

  /** Whether this member is a learner in the current configuration. */
  get learner(): boolean {
    return this.core.learner;
  }

  get committedIndex(): number {
    return this.core.log.committed;
  }

  get appliedIndex(): number {
    return this.core.log.applied;
  }

  /**
   * Whether this member leads as the sole voter and has committed an entry in its term. Its commit
   * index is then the one that {@link readIndex} would return.
   */
  get isOwnQuorum(): boolean {
    const { core } = this;
    return core.role === Role.leader && core.tracker.isSingleton && core.committedInTerm;
  }

  /** Identifies the newest pending read that the leader sent to only one quorum; 0 for none. */
  get unhedgedRound(): number {
    return this.core.readConfirmations.unhedgedRound;
  }

  get lastIndex(): number {
    return this.core.log.lastIndex();
  }

  /** Index and term of the entry before the first one in the log. */
  get logStart(): Pick<Entry, 'index' | 'term'> {
    const { log } = this.core;
    const index = log.firstIndex() - 1;
    return { index, term: log.term(index)! };
  }

  /** Whether a snapshot has replaced the log but is not installed yet. */
  get hasPendingSnapshot(): boolean {
    return this.core.log.hasPendingSnapshot();
  }

  /**
   * Returns the entries [lo, hi), durable or not. They must be in memory, as unapplied ones are.
   */
  entries(lo: number, hi: number): Entry[] {
    return this.core.log.slice(lo, hi, Number.POSITIVE_INFINITY);
  }

  /**
   * Whether a configuration change can be proposed now. The leader must first apply any earlier
   * change and commit an entry in its term. Always true on non-leaders, which cannot tell.
   */
  get mayChangeConfiguration(): boolean {
    const { role, pendingConfIndex, log, committedInTerm, tracker } = this.core;
    if (role !== Role.leader) return true;
    return pendingConfIndex <= log.applied && (committedInTerm || tracker.isSingleton);
  }

  /** On the leader, an index after which its log has no configuration change. */
  get pendingConfIndex(): number {
    return this.core.pendingConfIndex;
  }

  /** Returns the leader's view of member `id`, or undefined for non-members and on non-leaders. */
  progress(id: MemberId): ProgressView | undefined {
    if (this.core.leader !== this.core.id) return undefined;
    return this.core.tracker.progress.get(id)?.view();
  }

  /** Returns the current configuration. */
  confState(): ConfState {
    return this.core.tracker.confState();
  }

  /** Returns a copy of the full Raft status. */
  status(): RaftStatus {
    return statusOf(this.core);
  }
}

/** Returns whether a message type is local, never sent over the network. */
function isLocalType(type: number): boolean {
  switch (type) {
    case MessageType.MSG_HUP:
    case MessageType.MSG_BEAT:
    case MessageType.MSG_UNREACHABLE:
    case MessageType.MSG_SNAP_STATUS:
    case MessageType.MSG_CHECK_QUORUM:
    case MessageType.MSG_STORAGE_APPEND:
    case MessageType.MSG_STORAGE_APPEND_RESP:
    case MessageType.MSG_STORAGE_APPLY:
    case MessageType.MSG_STORAGE_APPLY_RESP:
    case MessageType.MSG_FORGET_LEADER:
      return true;
    default:
      return false;
  }
}

/** Returns whether a message type is forwarded to the leader without a term. */
function isTermless(type: number): boolean {
  return type === MessageType.MSG_PROP || type === MessageType.MSG_READ_INDEX;
}

/** Returns whether a message type is a response, which only configured members may send. */
function isResponseType(type: number): boolean {
  switch (type) {
    case MessageType.MSG_APP_RESP:
    case MessageType.MSG_VOTE_RESP:
    case MessageType.MSG_HEARTBEAT_RESP:
    case MessageType.MSG_PRE_VOTE_RESP:
      return true;
    default:
      return false;
  }
}
