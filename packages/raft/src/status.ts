/** A copy of the Raft state for status responses, metrics and membership changes. */
import type { MemberId } from '@quorate/base';
import type { ConfState, HardState } from '@quorate/proto';
import type { ProgressView } from './progress.ts';
import type { Raft } from './raft.ts';
import { Role } from './types.ts';

export interface RaftStatus {
  readonly id: MemberId;
  readonly term: number;
  readonly vote: MemberId;
  readonly role: Role;
  readonly leader: MemberId;
  readonly hardState: HardState;
  readonly committed: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly confState: ConfState;
  /** Target of the leadership transfer in progress, or 0n. */
  readonly leadTransferee: MemberId;
  /** Payload bytes of proposed but unapplied entries on the leader. */
  readonly uncommittedBytes: number;
  /** Number of reads awaiting confirmation on the leader. */
  readonly pendingReads: number;
  /** The leader's view of every member including itself, by ascending id. Empty on non-leaders. */
  readonly progress: ReadonlyMap<MemberId, ProgressView>;
}

export function statusOf(raft: Raft): RaftStatus {
  const progress = new Map<MemberId, ProgressView>();
  if (raft.role === Role.leader) for (const peer of raft.tracker.peers) progress.set(peer.id, peer.progress.view());
  return {
    id: raft.id,
    term: raft.term,
    vote: raft.vote,
    role: raft.role,
    leader: raft.leader,
    hardState: raft.hardState,
    committed: raft.log.committed,
    applied: raft.log.applied,
    lastIndex: raft.log.lastIndex(),
    confState: raft.tracker.confState(),
    leadTransferee: raft.leadTransferee,
    uncommittedBytes: raft.uncommittedBytes,
    pendingReads: raft.readConfirmations.pending + raft.earlyReads.length,
    progress,
  };
}
