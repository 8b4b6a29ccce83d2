/**
 * Queues requests for Raft: local ones and those forwarded by followers. All requests from one turn
 * are batched into a single append.
 */
import type { Clock, MemberId } from '@quorate/base';
import { EntryType, type Message, MessageType } from '@quorate/proto';
import { type RawNode, Role } from '@quorate/raft';
import type { PeerTransport } from '../peers/peer-transport.ts';
import type { Proposal } from './proposals.ts';

export interface ProposalQueueOptions {
  readonly memberId: MemberId;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly rawNode: RawNode;
  readonly peers: Pick<PeerTransport, 'takesRequests'>;
}

/**
 * How long forwarded requests wait for a leader. This is longer than a leadership transfer and
 * shorter than the request timeout.
 */
const forwardedKeptMs = 3_000;

export class ProposalQueue {
  readonly #options: ProposalQueueOptions;
  #own: Proposal[] = [];
  /** The newest own proposal that was passed to Raft. */
  #last: Proposal | undefined;
  /**
   * Requests forwarded by followers, and when they first had to wait. A leader accepts no proposals
   * during a leadership transfer.
   */
  #forwarded: Buffer[] = [];
  #forwardedMs: number | undefined;

  constructor(options: ProposalQueueOptions) {
    this.#options = options;
  }

  /**
   * Whether a leader change may have lost own proposals. Later ones then wait until the new term's
   * first entry is applied, because they would overtake those that are proposed again.
   */
  get isInDoubt(): boolean {
    const last = this.#last;
    return last?.waiting === true && last.term > 0 && last.term < this.#options.rawNode.term;
  }

  add(proposal: Proposal): void {
    this.#own.push(proposal);
  }

  /**
   * Queues requests that a follower forwarded to this leader, so that they are batched with local
   * ones instead of causing one append per message. Returns false for any other message.
   */
  takeForwarded({ type, to, entries }: Message): boolean {
    const { memberId, rawNode } = this.#options;
    if (type !== MessageType.MSG_PROP || to !== memberId || rawNode.role !== Role.leader) return false;
    if (entries.some((entry) => entry.type !== EntryType.ENTRY_NORMAL)) return false;
    for (const entry of entries) this.#forwarded.push(entry.data);
    return true;
  }

  /** Proposes nothing, but still drops the requests whose callers have given up. */
  postpone(): void {
    this.#dropCompleted();
    this.#keepForwarded();
  }

  /**
   * Proposes all queued requests in one batch. If Raft rejects them (no leader, or a transfer in
   * progress) or the leader is unreachable, they are retried by the next tick at the latest.
   * Forwarded requests are kept too: they are in no log yet, so this member passes them on to the
   * next leader.
   */
  propose(): void {
    if (this.#own.length === 0 && this.#forwarded.length === 0) return;
    this.#dropCompleted();
    const { rawNode } = this.#options;
    const { term } = rawNode;
    const isLeader = rawNode.role === Role.leader;
    const own = this.isInDoubt ? [] : this.#own;
    if (this.#last?.term !== term) own.sort((a, b) => a.firstId - b.firstId);
    for (const proposal of own) proposal.stampTerm(term, !isLeader);
    const batch = this.#forwarded.concat(own.map(dataOf));
    if (batch.length === 0 || !this.#reachesLeader() || !rawNode.proposeBatch(batch)) {
      this.#keepForwarded();
      return;
    }
    for (const proposal of own) proposal.term = term;
    this.#last = own.at(-1) ?? this.#last;
    if (own === this.#own) this.#own = [];
    this.#forwarded = [];
    this.#forwardedMs = undefined;
  }

  #dropCompleted(): void {
    if (!this.#own.every(isWaiting)) this.#own = this.#own.filter(isWaiting);
  }

  /**
   * Keeps forwarded requests only for a limited time, so that a request is not applied long after
   * its client has given up.
   */
  #keepForwarded(): void {
    if (this.#forwarded.length === 0) return;
    const nowMs = this.#options.clock.nowMs();
    this.#forwardedMs ??= nowMs;
    if (nowMs - this.#forwardedMs <= forwardedKeptMs) return;
    this.#forwarded = [];
    this.#forwardedMs = undefined;
  }

  /**
   * Whether the leader is reachable. A proposal lost in transit cannot be resent, because Raft does
   * not know that it was lost.
   */
  #reachesLeader(): boolean {
    const { rawNode, memberId, peers } = this.#options;
    return rawNode.leader === memberId || peers.takesRequests(rawNode.leader);
  }
}

function isWaiting({ waiting }: Proposal): boolean {
  return waiting;
}

function dataOf({ data }: Proposal): Buffer {
  return data;
}
