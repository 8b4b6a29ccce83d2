/**
 * Configuration of the Raft core. It is validated once, when the node is created; an invalid
 * setting is a programming error.
 */
import { invariant, type Logger, type MemberId, type Random, silentLogger } from '@quorate/base';
import type { Message } from '@quorate/proto';
import type { Storage } from './storage.ts';
import { type ConfChangeCodec, emptyBytes, isLocalThread } from './types.ts';

export interface RaftConfig {
  /** Id of the local member. Must not be 0. */
  readonly id: MemberId;
  /** The durable log to start from. */
  readonly storage: Storage;
  /** Source of randomness for election timeout jitter. */
  readonly random: Random;
  /** Codec for the payload of configuration change entries. */
  readonly confChangeCodec: ConfChangeCodec;
  /**
   * Ticks without a message from the leader before a member campaigns. Each timeout is randomized
   * in [n, 2n) (thesis 3.4). Must exceed heartbeatTicks. Default 10. etcd: --election-timeout /
   * --heartbeat-interval.
   */
  readonly electionTicks?: number;
  /** Ticks between heartbeats of a leader. Default 1. */
  readonly heartbeatTicks?: number;
  /**
   * Last index already applied to the state machine. Entries up to it are not returned again.
   * Defaults to the snapshot index.
   */
  readonly applied?: number;
  /**
   * Emits storage and apply work as messages to two local threads, each carrying the responses to
   * deliver on completion. The server uses this mode. Default false, for tests: one Ready at a
   * time, acknowledged by advance().
   */
  readonly asyncStorageWrites?: boolean;
  /**
   * Maximum estimated encoded size of the entries in one append. At least one entry is always sent.
   * Default 1 MiB (etcd: maxSizePerMsg).
   */
  readonly maxSizePerMsg?: number;
  /**
   * Maximum size of committed entries that are being applied. At least one entry is always
   * returned. Default: maxSizePerMsg.
   */
  readonly maxCommittedSizePerReady?: number;
  /**
   * Maximum payload bytes of proposed but unapplied entries. The leader drops proposals above this
   * limit. Default: no limit.
   */
  readonly maxUncommittedEntriesSize?: number;
  /** Maximum number of in-flight appends per follower. Default 512 (etcd: maxInflightMsgs). */
  readonly maxInflightMsgs?: number;
  /** Maximum in-flight payload bytes per follower; at least maxSizePerMsg. Default: no limit. */
  readonly maxInflightBytes?: number;
  /**
   * A leader that did not hear from a quorum for an election timeout steps down (thesis 6.2).
   * Default true.
   */
  readonly checkQuorum?: boolean;
  /**
   * Enables pre-vote: a candidate checks that it can win before incrementing its term (thesis 9.6).
   * Default true. etcd: --pre-vote.
   */
  readonly preVote?: boolean;
  /**
   * Returns the highest index that the leader may commit, given the highest that a quorum has. Call
   * `RawNode.retryCommit` when a limit is lifted. Default: no limit.
   */
  readonly commitLimit?: (quorumIndex: number) => number;
  /** Returns the data of a new leader's first entry, just before it is appended. Default: empty. */
  readonly firstEntryData?: () => Buffer;
  /** Can veto a vote or pre-vote that Raft would grant. Default: no veto. */
  readonly mayVoteFor?: (request: Message) => boolean;
  /** Logger for Raft events. Default: no logging. */
  readonly logger?: Logger;
}

/** A config with all defaults filled in. */
export type ResolvedConfig = Required<RaftConfig>;

const mebibyte = 1024 * 1024;

/** Fills in defaults and validates the settings. Throws FatalError if they are invalid. */
export function resolveConfig(config: RaftConfig): ResolvedConfig {
  const maxSizePerMsg = config.maxSizePerMsg ?? mebibyte;
  const resolved: ResolvedConfig = {
    id: config.id,
    storage: config.storage,
    random: config.random,
    confChangeCodec: config.confChangeCodec,
    electionTicks: config.electionTicks ?? 10,
    heartbeatTicks: config.heartbeatTicks ?? 1,
    applied: config.applied ?? 0,
    asyncStorageWrites: config.asyncStorageWrites ?? false,
    maxSizePerMsg,
    maxCommittedSizePerReady: config.maxCommittedSizePerReady ?? maxSizePerMsg,
    maxUncommittedEntriesSize: config.maxUncommittedEntriesSize ?? Number.POSITIVE_INFINITY,
    maxInflightMsgs: config.maxInflightMsgs ?? 512,
    maxInflightBytes: config.maxInflightBytes ?? Number.POSITIVE_INFINITY,
    checkQuorum: config.checkQuorum ?? true,
    commitLimit: config.commitLimit ?? ((quorumIndex) => quorumIndex),
    firstEntryData: config.firstEntryData ?? (() => emptyBytes),
    mayVoteFor: config.mayVoteFor ?? (() => true),
    preVote: config.preVote ?? true,
    logger: config.logger ?? silentLogger,
  };
  checkConfig(resolved);
  return resolved;
}

function checkConfig(config: ResolvedConfig): void {
  const { heartbeatTicks, electionTicks } = config;
  invariant(config.id !== 0n, 'member id must not be 0');
  invariant(!isLocalThread(config.id), 'member id is reserved for a local thread', { id: config.id });
  invariant(heartbeatTicks > 0, 'heartbeatTicks must be positive', { heartbeatTicks });
  invariant(electionTicks > heartbeatTicks, 'electionTicks must exceed heartbeatTicks', {
    electionTicks,
    heartbeatTicks,
  });
  invariant(config.maxSizePerMsg >= 0, 'maxSizePerMsg must not be negative');
  invariant(config.maxCommittedSizePerReady > 0, 'maxCommittedSizePerReady must be positive');
  invariant(config.maxUncommittedEntriesSize > 0, 'maxUncommittedEntriesSize must be positive');
  invariant(config.maxInflightMsgs > 0, 'maxInflightMsgs must be positive');
  invariant(config.maxInflightBytes >= config.maxSizePerMsg, 'maxInflightBytes must not be below maxSizePerMsg');
}
