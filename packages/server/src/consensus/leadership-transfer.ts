/**
 * Hands leadership to another member: on request, before this one stops or is removed, and while
 * its disk hangs; what raft does then: `raft/src/step-leader.ts`. A transfer takes no time that
 * clients would notice; without one they would wait for an election time-out.
 *
 * Disks may hang on all members at once, as those on shared storage do. Then another leader would
 * do no better, and each change would cost an election. So a leader whose disk hangs asks the
 * others' disks, by an empty entry on every tick, and stays what it is unless a majority writes
 * without it.
 */
import { type Clock, formatId, type Logger, type MemberId, noMember } from '@quorate/base';
import type { RawNode } from '@quorate/raft';
import type { PeerTransport } from '../peers/peer-transport.ts';
import type { Leadership } from './leadership.ts';
import type { RaftNode } from './raft-node.ts';

export interface LeadershipTransferOptions {
  readonly memberId: MemberId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly leadership: Pick<Leadership, 'leader' | 'isLeader' | 'waitFor'>;
  readonly electionMs: number;
  readonly peers: Pick<PeerTransport, 'connectedSinceMs'>;
  readonly rawNode: Pick<RawNode, 'confState' | 'progress' | 'propose' | 'stepDown' | 'transferLeader'>;
  readonly node: Pick<RaftNode, 'call'>;
}

/** A write that hangs, as of the last tick. */
interface Hang {
  readonly forMs: number;
  /** The last index on the disk of each voter. */
  readonly matches: ReadonlyMap<MemberId, number>;
  /** Whether a majority had written since the tick before. */
  readonly isMajorityWriting: boolean;
  readonly isHandingOver: boolean;
}

/** Milliseconds between two looks whether the heir is still there. */
const lookMs = 50;

export class LeadershipTransfer {
  readonly #options: LeadershipTransferOptions;
  #hang: Hang | undefined;

  constructor(options: LeadershipTransferOptions) {
    this.#options = options;
  }

  /** Asks the leader, which may be this member, to hand leadership to `to`. */
  transfer(to: MemberId): void {
    const { node, rawNode } = this.#options;
    node.call(() => rawNode.transferLeader(to));
  }

  /**
   * Gives leadership to the best of the other voters, if this member leads; resolves when another
   * leads, or when there is no candidate. All members may be stopping at once: if the first
   * candidate is gone, the next one is tried. Waits for two election time-outs at most.
   */
  async toAnyone(): Promise<void> {
    const { leadership, memberId, peers, electionMs, clock } = this.#options;
    if (!leadership.isLeader) return;
    const endMs = clock.nowMs() + 2 * electionMs;
    const isAnother = (leader: MemberId): boolean => leader !== memberId && leader !== noMember;
    let heir: MemberId | undefined;
    do {
      if (heir !== undefined && peers.connectedSinceMs(heir) !== undefined) continue;
      heir = leadership.isLeader ? this.#heir() : undefined;
      if (heir === undefined) return;
      this.transfer(heir);
    } while (!(await leadership.waitFor(isAnother, lookMs)) && clock.nowMs() < endMs);
  }

  /**
   * Has another voter than `id` lead: the best one when this member leads, else this member itself.
   * Resolves as above.
   */
  async awayFrom(id: MemberId): Promise<void> {
    const { leadership, memberId, electionMs } = this.#options;
    if (leadership.leader !== id) return;
    if (id === memberId) {
      await this.toAnyone();
    } else if (this.#voters.includes(memberId)) {
      this.transfer(memberId);
      await leadership.waitFor((leader) => leader !== id && leader !== noMember, 2 * electionMs);
    }
  }

  /**
   * Called on every tick while a write to this leader's log has taken longer than half an election
   * time-out.
   */
  onDiskStall(forMs: number): void {
    const { memberId, rawNode, node, electionMs } = this.#options;
    const all = this.#voters;
    if (all.length <= 1) return;
    // Another write that hangs starts a new record.
    const before = this.#hang !== undefined && forMs > this.#hang.forMs ? this.#hang : undefined;
    const matches = new Map(all.map((id) => [id, this.#matchOf(id)]));
    const writing = all.filter((id) => id !== memberId && matches.get(id)! > (before?.matches.get(id) ?? Infinity));
    const isMajorityWriting = writing.length > all.length / 2;
    const isLate = forMs > electionMs && before?.isHandingOver !== true;
    // Twice in a row: when all disks go on at once, this one is done by the next tick.
    const isBehind = isMajorityWriting && before?.isMajorityWriting === true;
    const heir = isLate && isBehind ? this.#heir(writing) : undefined;
    const isHandingOver = heir !== undefined || before?.isHandingOver === true;
    this.#hang = { forMs, matches, isMajorityWriting, isHandingOver };
    if (heir === undefined) node.call(() => rawNode.propose(Buffer.alloc(0)));
    else this.#leaveHangingDisk(heir, forMs);
  }

  #leaveHangingDisk(heir: MemberId, forMs: number): void {
    const { logger, electionMs, clock, leadership, rawNode, node } = this.#options;
    const to = formatId(heir);
    logger.warn('transferring leadership because the disk is stalled', { forMs: Math.round(forMs), to });
    this.transfer(heir);
    clock.after(electionMs, () => {
      if (leadership.isLeader) node.call(() => rawNode.stepDown());
    });
  }

  /**
   * Of `among`, a voter that is connected: the one that has most of the log, and of several the one
   * connected longest.
   */
  #heir(among = this.#voters): MemberId | undefined {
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

  #matchOf(id: MemberId): number {
    return this.#options.rawNode.progress(id)?.match ?? 0;
  }
}
