/**
 * The part of a Raft node that the role-specific message handlers work on. The Raft class
 * implements it, documents its members and dispatches to the handlers.
 */
import type { Logger, MemberId } from '@quorate/base';
import type { Entry, Message } from '@quorate/proto';
import type { ResolvedConfig } from './config.ts';
import type { RaftLog } from './raft-log.ts';
import type { ReadConfirmations, ReadRequest } from './read-confirmations.ts';
import type { ProgressTracker } from './tracker.ts';
import type { ReadState, Role } from './types.ts';

/**
 * Result of stepping a message. `taken`: it was processed. `dropped`: a proposal, read or transfer
 * cannot be served now (no leader, a transfer in progress, or a limit reached). `rejected`: a
 * configuration change is not allowed in the current configuration.
 */
export type StepResult = 'taken' | 'dropped' | 'rejected';

/** Handlers change the term and the role only through the `become` methods. */
export interface RaftState {
  readonly id: MemberId;
  readonly config: ResolvedConfig;
  readonly logger: Logger;
  readonly log: RaftLog;
  readonly tracker: ProgressTracker;
  readonly readConfirmations: ReadConfirmations;
  readonly term: number;
  readonly role: Role;
  readonly promotable: boolean;
  readonly committedInTerm: boolean;

  vote: MemberId;
  leader: MemberId;
  learner: boolean;
  readStates: ReadState[];
  earlyReads: ReadRequest[];
  leadTransferee: MemberId;
  pendingConfIndex: number;
  electionElapsed: number;
  transferElapsed: number;

  becomeFollower(term: number, leader: MemberId): void;
  becomePreCandidate(): void;
  becomeCandidate(): void;
  becomeLeader(): void;
  abortLeaderTransfer(): void;
  step(message: Message): StepResult;
  send(message: Message): void;
  appendEntries(entries: readonly Entry[]): boolean;
}
