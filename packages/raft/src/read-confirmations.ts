/**
 * Tracks leadership confirmations for linearizable reads (Raft thesis 6.4). A read is safe at the
 * commit index recorded on its arrival once a quorum has responded to a heartbeat sent after that.
 *
 * Each read gets its own round number, which heartbeats carry and responses echo. Caller contexts
 * are not used for this, so a reused context or a late response cannot confirm a later read. Round
 * numbers increase, so a response confirms all earlier rounds, and the confirmed round is computed
 * like the commit index. Rounds are only compared within a term: responses from other terms are
 * filtered out earlier.
 *
 * The first quorum to respond after a heartbeat to all members is the only one asked for the next
 * reads. That choice affects only latency: any member's response counts.
 */
import { invariant, type MemberId } from '@quorate/base';
import { type AckIndexer, type JointVoters, jointCommitted, jointIds } from './quorum.ts';

/** A ReadIndex request from a peer or the local member. */
export interface ReadRequest {
  readonly from: MemberId;
  readonly context: Buffer;
  /** The term in which a follower sent the request. 0 for the leader. */
  readonly term: number;
}

/** A pending or confirmed read and its round number. */
export interface ReadRound {
  readonly number: number;
  /** Commit index when the read arrived. */
  readonly index: number;
  readonly request: ReadRequest;
}

/**
 * Maximum number of reads waiting on the leader for confirmation or for its first commit. Further
 * reads are dropped and must be retried.
 */
export const pendingReadsMax = 4096;

/** Encoded size of a round number in a heartbeat context. */
const roundBytes = 6;

export class ReadConfirmations implements AckIndexer {
  readonly #self: MemberId;
  #rounds: ReadRound[] = [];
  #lastRound = 0;
  readonly #acked = new Map<MemberId, number>();
  #fastestQuorum: readonly MemberId[] | undefined;
  /** The last round that was sent to all members. */
  #lastBroadcast = 0;

  constructor(self: MemberId) {
    this.#self = self;
  }

  get pending(): number {
    return this.#rounds.length;
  }

  /** The voters to ask for confirmation, or undefined to ask all members. */
  get fastestQuorum(): readonly MemberId[] | undefined {
    return this.#fastestQuorum;
  }

  /** The newest pending round if only the fastest quorum was asked to confirm it, or else 0. */
  get unhedgedRound(): number {
    return this.needsHedge(this.#lastRound) ? this.#lastRound : 0;
  }

  /** Whether `round` is pending, and only the fastest quorum was asked to confirm it. */
  needsHedge(round: number): boolean {
    const oldest = this.#rounds[0];
    return oldest !== undefined && round >= oldest.number && round > this.#lastBroadcast;
  }

  /** Records that all members are being asked to confirm the pending rounds. */
  broadcast(): void {
    this.#lastBroadcast = this.#lastRound;
    this.#fastestQuorum = undefined;
  }

  /** Records a read that arrived at commit index `index`. Any later heartbeat can confirm it. */
  add(index: number, request: ReadRequest): void {
    invariant(this.#rounds.length < pendingReadsMax, 'too many pending reads', { pending: this.#rounds.length });
    this.#lastRound++;
    this.#rounds.push({ number: this.#lastRound, index, request });
  }

  /** Returns the heartbeat context for the newest pending round, or undefined if there is none. */
  lastPendingContext(): Buffer | undefined {
    const last = this.#rounds[this.#rounds.length - 1];
    return last === undefined ? undefined : encodeRound(last.number);
  }

  /** Records a heartbeat response with the given context. */
  acknowledge(from: MemberId, context: Buffer): void {
    if (context.length !== roundBytes) return;
    const round = context.readUIntBE(0, roundBytes);
    if (round <= this.#lastRound && round > (this.#acked.get(from) ?? 0)) this.#acked.set(from, round);
  }

  ackedIndex(id: MemberId): number | undefined {
    return id === this.#self ? this.#lastRound : this.#acked.get(id);
  }

  /** Removes and returns the rounds confirmed by a quorum of `voters`, in arrival order. */
  takeConfirmed(voters: JointVoters): ReadRound[] {
    const confirmed = jointCommitted(voters, this);
    let count = 0;
    while (count < this.#rounds.length && this.#rounds[count]!.number <= confirmed) count++;
    if (count === 0) return [];
    this.#fastestQuorum ??= jointIds(voters).filter((id) => (this.ackedIndex(id) ?? 0) >= confirmed);
    return this.#rounds.splice(0, count);
  }

  /** Drops all reads and acknowledgments for a new term. Round numbers keep increasing. */
  reset(): void {
    this.#rounds = [];
    this.#acked.clear();
    this.#fastestQuorum = undefined;
  }
}

function encodeRound(round: number): Buffer {
  const context = Buffer.allocUnsafe(roundBytes);
  context.writeUIntBE(round, 0, roundBytes);
  return context;
}
