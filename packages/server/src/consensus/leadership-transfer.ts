/**
 * Transfers leadership on request, before this member stops or is removed, and when its disk
 * stalls. Clients barely notice a transfer, whereas losing the leader costs an election timeout.
 *
 * On shared storage, all members' disks may stall together. A new leader would then do no better,
 * and each change would cost an election. A leader with a stalled disk therefore probes the other
 * disks with an empty entry on every tick, and transfers only if a quorum is writing without it.
 * After a long stall, voters that it cannot probe count too, because they may reach each other.
 * A transfer to one of those may fail, and the leader then steps down.
 * Those that are known to be stalled never count: the transfer would leave the cluster without a
 * leader, which still serves reads and renews leases.
 */
import { type Clock, formatId, type Logger, type MemberId, noMember } from '@quorate/base';
import { ProgressState, type RawNode } from '@quorate/raft';
import type { PeerTransport } from '../peers/peer-transport.ts';
import type { Leadership } from './leadership.ts';
import type { RaftNode } from './raft-node.ts';

export interface LeadershipTransferOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly leadership: Pick<Leadership, 'leader' | 'isLeader' | 'isStopped' | 'waitFor'>;
  readonly electionMs: number;
  readonly peers: Pick<PeerTransport, 'connectedSinceMs'>;
  readonly rawNode: Pick<RawNode, 'confState' | 'progress' | 'propose' | 'stepDown' | 'transferLeader'>;
  readonly node: Pick<RaftNode, 'call'>;
}

/** State of a stalled WAL write as of the last tick. */
interface Stall {
  readonly forMs: number;
  /** The last durable index of each voter. */
  readonly matches: ReadonlyMap<MemberId, number>;
  /** The value of `forMs` when each voter last made progress. */
  readonly wroteAtMs: Map<MemberId, number>;
  /** Whether a quorum made progress since the previous tick, or in a long stall may have. */
  readonly isQuorumWriting: boolean;
  readonly isTransferring: boolean;
}

/** Interval between checks that the transferee is still connected. */
const pollMs = 50;
/** Number of election timeouts after which a stall counts as long. */
const longStallTimeouts = 10;

export class LeadershipTransfer {
  readonly #options: LeadershipTransferOptions;
  #stall: Stall | undefined;

  constructor(options: LeadershipTransferOptions) {
    this.#options = options;
  }

  /** Asks the leader, which may be this member, to transfer leadership to `to`. */
  transfer(to: MemberId): void {
    const { node, rawNode } = this.#options;
    node.call(() => rawNode.transferLeader(to));
  }

  /**
   * If this member is the leader, transfers leadership to the best other voter. Resolves when
   * another member leads, when no candidate is left, or after two election timeouts. All members
   * may be stopping together, so if a candidate disconnects, the next one is tried.
   */
  async toBestCandidate(): Promise<void> {
    const { leadership, memberId, peers, electionMs, clock } = this.#options;
    if (!leadership.isLeader) return;
    const endMs = clock.nowMs() + 2 * electionMs;
    const isAnother = (leader: MemberId): boolean => leader !== memberId && leader !== noMember;
    let transferee: MemberId | undefined;
    do {
      if (transferee !== undefined && peers.connectedSinceMs(transferee) !== undefined) continue;
      transferee = leadership.isLeader ? this.#pickTransferee() : undefined;
      if (transferee === undefined) return;
      this.transfer(transferee);
    } while (!(await leadership.waitFor(isAnother, pollMs)) && !leadership.isStopped && clock.nowMs() < endMs);
  }

  /**
   * Moves leadership away from `id`: to the best other voter if `id` is this member, and otherwise
   * to this member. Waits at most two election timeouts.
   */
  async awayFrom(id: MemberId): Promise<void> {
    const { leadership, memberId, electionMs } = this.#options;
    if (leadership.leader !== id) return;
    if (id === memberId) {
      await this.toBestCandidate();
    } else if (this.#voters.includes(memberId)) {
      this.transfer(memberId);
      await leadership.waitFor((leader) => leader !== id && leader !== noMember, 2 * electionMs);
    }
  }

  /**
   * Called on every tick once the leader's WAL write or store has been stalled for more than half
   * an election timeout.
   */
  onDiskStall(forMs: number): void {
    const { memberId, rawNode, node, electionMs } = this.#options;
    const all = this.#voters;
    if (all.length <= 1) return;
    // A shorter duration means that a different write is stalled, so start over.
    const before = this.#stall !== undefined && forMs > this.#stall.forMs ? this.#stall : undefined;
    const matches = new Map(all.map((id) => [id, this.#matchOf(id)]));
    const writing = all.filter((id) => id !== memberId && matches.get(id)! > (before?.matches.get(id) ?? Infinity));
    const wroteAtMs = before?.wroteAtMs ?? new Map<MemberId, number>();
    for (const id of writing) wroteAtMs.set(id, forMs);
    const mayBeWriting = (id: MemberId): boolean =>
      id !== memberId && (!this.#isReplicating(id) || forMs - (wroteAtMs.get(id) ?? 0) <= electionMs);
    const possible = all.filter(mayBeWriting);
    const able = forMs > longStallTimeouts * electionMs ? possible : writing;
    const isQuorumWriting = able.length > all.length / 2;
    const isLate = forMs > electionMs && before?.isTransferring !== true;
    // Require two ticks in a row: if all disks resume together, ours finishes by the next tick.
    const isBehind = isQuorumWriting && before?.isQuorumWriting === true;
    const transferee = isLate && isBehind ? this.#pickTransferee(writing.length > 0 ? writing : able) : undefined;
    const isTransferring = transferee !== undefined || before?.isTransferring === true;
    this.#stall = { forMs, matches, wroteAtMs, isQuorumWriting, isTransferring };
    if (transferee !== undefined) this.#transferOnStall(transferee, forMs);
    // Otherwise, stalled voters still have earlier probes to write, and further ones would only accumulate.
    else if (possible.length > all.length / 2) node.call(() => rawNode.propose(Buffer.alloc(0)));
  }

  #transferOnStall(transferee: MemberId, forMs: number): void {
    const { logger, electionMs, clock, leadership, rawNode, node } = this.#options;
    const to = formatId(transferee);
    logger.warn('transferring leadership because the disk is stalled', { forMs: Math.round(forMs), to });
    this.transfer(transferee);
    clock.after(electionMs, () => {
      if (leadership.isLeader) node.call(() => rawNode.stepDown());
    });
  }

  /**
   * Picks the connected voter in `among` with the longest log. Ties go to the one that has been
   * connected longest.
   */
  #pickTransferee(among = this.#voters): MemberId | undefined {
    const { memberId, peers } = this.#options;
    let best: { readonly id: MemberId; readonly match: number; readonly sinceMs: number } | undefined;
    for (const id of among) {
      const sinceMs = id === memberId ? undefined : peers.connectedSinceMs(id);
      if (sinceMs === undefined) continue;
      const match = this.#matchOf(id);
      if (best === undefined || match > best.match || (match === best.match && sinceMs < best.sinceMs)) {
        best = { id, match, sinceMs };
      }
    }
    return best?.id;
  }

  get #voters(): readonly MemberId[] {
    return this.#options.rawNode.confState().voters;
  }

  /**
   * Whether the voter responds and has entries to write, so that only its disk can hold it up. A
   * voter that needs spilled entries gets none, because they are on the stalled disk.
   */
  #isReplicating(id: MemberId): boolean {
    const progress = this.#options.rawNode.progress(id);
    return progress?.recentActive === true && progress.state === ProgressState.replicate && progress.inflight > 0;
  }

  #matchOf(id: MemberId): number {
    return this.#options.rawNode.progress(id)?.match ?? 0;
  }
}
