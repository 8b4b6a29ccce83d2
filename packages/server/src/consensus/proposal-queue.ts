/**
 * Queues requests on their way into raft: those of this member's callers, those that followers
 * forwarded to it as the leader, and changes of members. All requests of a turn make one append.
 */
import type { Clock, MemberId } from '@quorate/base';
import { EntryType, KvError, type Message, MessageType } from '@quorate/proto';
import { type RawNode, Role } from '@quorate/raft';
import type { PeerTransport } from '../peers/peer-transport.ts';
import type { Proposal, Proposals } from './proposals.ts';

export interface ProposalQueueOptions {
  readonly memberId: MemberId;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly rawNode: RawNode;
  readonly peers: Pick<PeerTransport, 'takesRequests'>;
  readonly proposals: Pick<Proposals, 'reject'>;
}

/**
 * Milliseconds for which forwarded requests wait for a leader: longer than a transfer of
 * leadership, shorter than callers wait.
 */
const forwardedKeptMs = 3_000;

export class ProposalQueue {
  readonly #options: ProposalQueueOptions;
  #own: Proposal[] = [];
  /**
   * Requests forwarded by followers, and since when some of them wait: a leader that hands over
   * accepts none.
   */
  #forwarded: Buffer[] = [];
  #forwardedMs: number | undefined;
  /**
   * Changes of configuration not yet proposed, and the one whose answer is awaited: one goes at a
   * time.
   */
  #changes: Proposal[] = [];
  #changeUnderWay: Proposal | undefined;

  constructor(options: ProposalQueueOptions) {
    this.#options = options;
  }

  add(proposal: Proposal): void {
    if (proposal.change === undefined) this.#own.push(proposal);
    else this.#changes.push(proposal);
  }

  /**
   * Takes requests that a follower forwarded to this leader, which go with those of its own
   * callers: by itself each message would make an append. False for everything else, changes of
   * configuration too: that is raft's.
   */
  takeForwarded({ type, to, entries }: Message): boolean {
    const { memberId, rawNode } = this.#options;
    if (type !== MessageType.MSG_PROP || to !== memberId || rawNode.role !== Role.leader) return false;
    if (entries.some((entry) => entry.type !== EntryType.ENTRY_NORMAL)) return false;
    for (const entry of entries) this.#forwarded.push(entry.data);
    return true;
  }

  /** Hands everything to raft that it takes now. */
  propose(): void {
    this.#proposeRequests();
    this.#proposeChange();
  }

  /**
   * Proposes all requests that wait, in one batch. If raft refuses them (no leader, a transfer) or
   * they cannot be forwarded to the leader now, they stay for a later turn: a tick is never far.
   * Those forwarded by followers stay too: they are in no log, and go to the next leader from here.
   */
  #proposeRequests(): void {
    if (this.#own.length === 0 && this.#forwarded.length === 0) return;
    this.#own = this.#own.filter((proposal) => proposal.waiting);
    const { rawNode } = this.#options;
    const { term } = rawNode;
    const isLeader = rawNode.role === Role.leader;
    const batch = this.#forwarded.slice();
    for (const proposal of this.#own) {
      proposal.stampTerm(term, !isLeader);
      batch.push(proposal.data);
    }
    if (batch.length === 0 || !this.#reachesLeader() || !rawNode.proposeBatch(batch)) {
      this.#keepForwarded();
      return;
    }
    for (const proposal of this.#own) proposal.term = term;
    this.#own = [];
    this.#forwarded = [];
    this.#forwardedMs = undefined;
  }

  /**
   * Keeps forwarded requests for a limited time: a caller that has given up must not find its
   * request written long after.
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
   * One change of configuration at a time: raft accepts no second one before the first is applied,
   * and a leader silently drops one that it is sent all the same.
   */
  #proposeChange(): void {
    if (this.#changeUnderWay?.waiting === true || this.#changes.length === 0) return;
    const { rawNode, proposals } = this.#options;
    this.#changes = this.#changes.filter((proposal) => proposal.waiting);
    const [next] = this.#changes;
    if (next?.change === undefined || !this.#reachesLeader() || !rawNode.mayChangeConfiguration) return;
    const result = rawNode.proposeConfChange(next.change);
    if (result === 'dropped') return;
    this.#changes.shift();
    if (result === 'rejected') proposals.reject(next, new KvError('proposalDropped'));
    else this.#changeUnderWay = next;
  }

  /**
   * A proposal that is lost on its way to the leader cannot be sent again: whether it was lost is
   * not known to raft.
   */
  #reachesLeader(): boolean {
    const { rawNode, memberId, peers } = this.#options;
    return rawNode.leader === memberId || peers.takesRequests(rawNode.leader);
  }
}
