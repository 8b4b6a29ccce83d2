/**
 * Joins the parts by which members agree: the raft core, the loop that drives it, proposals and
 * linearizable reads. Committed entries go to a {@link Replica}, which answers the proposals in
 * turn: of these two, this one is made first.
 */

import { type MemberId, noMember } from '@quorate/base';
import { type InternalRaftRequest, KvError } from '@quorate/proto';
import type { MemoryStorage, RawNode } from '@quorate/raft';
import { type MemberConfig, requestTimeoutMs } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import type { Booted } from '../start/bootstrap.ts';
import { confChangeCodec } from './conf-change.ts';
import { EarlyElection } from './early-election.ts';
import { ElectionLog } from './election-log.ts';
import { Leadership } from './leadership.ts';
import { LeadershipHandOver } from './leadership-hand-over.ts';
import { Proposals } from './proposals.ts';
import { RaftNode, type RaftNodeHooks } from './raft-node.ts';
import { ReadIndex } from './read-index.ts';
import { HeaderSource } from './response-header.ts';

/** The state that the log leads to. It is asked only after {@link Consensus.start}. */
interface Replica
  extends Pick<
    RaftNodeHooks,
    | 'apply'
    | 'afterApply'
    | 'installSnapshot'
    | 'sendSnapshot'
    | 'firstNeeded'
    | 'neededFrom'
    | 'neededRevision'
    | 'onNeededRevision'
    | 'onTick'
  > {
  /** Highest index whose effect a reader here sees. */
  appliedIndex(): number;
  /** Throws KvError notCapable for a request that members may not know. */
  mustBeKnown(request: InternalRaftRequest): void;
}

export interface ConsensusOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly booted: Booted;
  readonly replica: Replica;
  /** Must end the member. */
  readonly onFatal: (error: unknown) => void;
}

export class Consensus {
  readonly headers: HeaderSource;
  readonly storage: MemoryStorage;
  readonly rawNode: RawNode;
  readonly node: RaftNode;
  readonly leadership: Leadership;
  readonly handOver: LeadershipHandOver;
  readonly elections: EarlyElection;
  readonly proposals: Proposals;
  readonly reads: ReadIndex;
  readonly #config: MemberConfig;
  readonly #memberId: MemberId;

  constructor({ config, runtime, booted, replica, onFatal }: ConsensusOptions) {
    const { clock, logger, meter, crash, peers } = runtime;
    const { wal, identity } = booted;
    const { memberId } = identity;
    const { electionMs, heartbeatMs: tickMs, maxRequestBytes } = config;
    this.#config = config;
    this.#memberId = memberId;
    this.headers = new HeaderSource(identity.clusterId, memberId);
    const electionLog = new ElectionLog(logger);
    this.storage = openStorage(booted);
    this.rawNode = openRaft(config, { ...runtime, logger: electionLog }, booted, this.storage);
    const common = { memberId, clock, logger, meter, peers, electionMs, rawNode: this.rawNode };
    this.leadership = new Leadership(common);
    this.node = new RaftNode({
      ...common,
      crash,
      storage: this.storage,
      wal,
      tickMs,
      onFatal,
      hooks: {
        ...replica,
        beforeReady: () => {
          this.proposals.turn();
          this.reads.turn();
        },
        onReadState: (context, index) => this.reads.onReadState(context, index),
        onSoftState: ({ leader }) => {
          this.headers.termChanged(this.rawNode.term);
          if (leader !== noMember) electionLog.leaderChanged();
          this.leadership.changed(leader);
          this.reads.onLeaderChange();
        },
        onTick: () => {
          replica.onTick();
          this.elections.tick();
          this.proposals.expire();
          this.reads.tick();
        },
        changeRefused: (proposal) => this.proposals.refuse(proposal, new KvError('proposalDropped')),
        diskHangs: (forMs) => this.handOver.diskHangs(forMs),
      },
    });
    this.elections = new EarlyElection({ config, runtime, rawNode: this.rawNode, node: this.node });
    this.handOver = new LeadershipHandOver({ ...common, leadership: this.leadership, node: this.node });
    const timeoutError = (startedMs: number): KvError => this.leadership.timeoutError(startedMs);
    const waiting = { memberId, clock, meter, timeoutMs: requestTimeoutMs(config), timeoutError };
    this.proposals = new Proposals({
      ...waiting,
      maxRequestBytes,
      forwardTerm: () => (this.leadership.isLeader ? 0 : this.rawNode.term),
      applyLag: () => this.rawNode.committedIndex - replica.appliedIndex(),
      mustBeKnown: replica.mustBeKnown,
      enqueue: (proposal) => this.node.propose(proposal),
    });
    this.reads = new ReadIndex({
      ...waiting,
      request: (context) => this.rawNode.readIndex(context),
      appliedIndex: replica.appliedIndex,
      wake: () => this.node.wake(),
    });
    const gauge = (name: string, help: string, read: () => number): void => meter.observedGauge({ name, help }, read);
    const total = 'The total number of consensus proposals';
    gauge('etcd_server_proposals_committed_total', `${total} committed.`, () => this.rawNode.committedIndex);
    gauge('etcd_server_proposals_applied_total', `${total} applied.`, replica.appliedIndex);
    gauge('etcd_server_is_learner', 'Whether this member is a learner: 0 or 1.', () => Number(this.rawNode.learner));
  }

  /** Begins to take turns. */
  start(): void {
    const { electionMs, heartbeatMs, initialElectionTickAdvance } = this.#config;
    // Just before the first election instead of a whole time-out away from it.
    const ticks = initialElectionTickAdvance ? Math.floor(electionMs / heartbeatMs) - 1 : 0;
    for (let i = 0; i < ticks; i++) this.rawNode.tick();
    this.node.start();
    this.leadWhenAlone();
  }

  /** A lone voter campaigns at once: there is no other member to wait for or to disturb. */
  leadWhenAlone(): void {
    const { voters } = this.rawNode.confState();
    if (voters.length !== 1 || voters[0] !== this.#memberId) return;
    this.node.call(() => {
      if (!this.rawNode.hasLeader) this.rawNode.campaign();
    });
  }

  /** Answers those who wait, and whoever comes later. */
  refuse(error: KvError): void {
    this.proposals.stop(error);
    this.reads.stop(error);
    this.leadership.stop();
  }

  /**
   * Highest index known to be on the disk of `id`; undefined for strangers, and when this member
   * does not lead.
   */
  matchOf(id: MemberId): number | undefined {
    return this.rawNode.progress(id)?.match;
  }

  /** Voters and learners. */
  members(): readonly MemberId[] {
    const { voters, learners } = this.rawNode.confState();
    return [...voters, ...learners];
  }

  isVoter(id: MemberId): boolean {
    return this.rawNode.confState().voters.includes(id);
  }
}

/** Raft limits that no flag sets; etcd's where it has them. */
const raftLimits = {
  /**
   * A quarter of etcd's: on a slow network a follower must hear from its leader more often than
   * once in an election time-out.
   */
  maxSizePerMsg: 256 * 1024,
  /**
   * Committed entries handed out at once: a slice of applying that stays within a few milliseconds.
   */
  maxCommittedSizePerReady: 128 * 1024,
  maxInflightMsgs: 512,
  /**
   * Limits the entries sent ahead to a member that catches up: as messages, they are in memory a
   * second time.
   */
  maxInflightBytes: 16 * 1024 * 1024,
  maxUncommittedEntriesSize: 256 * 1024 * 1024,
};

/** The log in memory, as the disk has it. */
function openStorage(booted: Booted): MemoryStorage {
  const { logStart, confState, entries, hardState } = booted;
  const storage = new MemoryStorage();
  if (logStart.index > 0) storage.applySnapshot({ data: Buffer.alloc(0), metadata: { ...logStart, confState } });
  storage.append(entries);
  storage.setHardState(hardState);
  // The state may be ahead of where the log begins, and the configuration comes with the state.
  storage.setConfState(confState);
  return storage;
}

/** The raft core on top of it. */
function openRaft(config: MemberConfig, runtime: Runtime, booted: Booted, storage: MemoryStorage): RawNode {
  return new RawNode({
    id: booted.identity.memberId,
    electionTicks: Math.floor(config.electionMs / config.heartbeatMs),
    heartbeatTicks: 1,
    storage,
    applied: booted.appliedIndex,
    asyncStorageWrites: true,
    checkQuorum: true,
    preVote: config.preVote,
    random: runtime.random,
    logger: runtime.logger,
    confChangeCodec,
    ...raftLimits,
  });
}
