/**
 * Refuses members that were removed, or that come back with another data directory, and stops this
 * one when others refuse it.
 *
 * A removed member may not know that it is: it has not heard of its own removal, or it was started
 * again from old data. It would wait for a leader, ask for votes, and disturb. So everyone who
 * applied the removal refuses it, and says why; it then stops for good. A member whose data
 * directory was wiped comes back under its old id without its vote and its log; those who know
 * which directory it had (its incarnation, a part of the replicated membership) refuse it the same
 * way.
 */

import { isAtLeast, type MembershipStore } from '@quorate/apply';
import { type Clock, formatId, type Logger, type MemberId } from '@quorate/base';
import type { SettingNames } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import { Refusal, type Speaker } from '../peers/peer-transport.ts';

export interface PeerAdmissionOptions {
  readonly memberId: MemberId;
  /** Of this member's data directory. */
  readonly incarnation: bigint;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly names: SettingNames;
  /** The membership as applied here; undefined while a received snapshot takes its place. */
  readonly members: () => MembershipStore | undefined;
  /** Resolves when everything applied up to now survives a loss of power. */
  readonly makeDurable: () => Promise<unknown>;
  /** Called when other members are refused than before: their streams are to end. */
  readonly refusalsChanged: () => void;
  /** Must end this member; called once. */
  readonly onExpelled: (error: StartError) => void;
}

/**
 * How long a member that knows of its own removal waits to hear of it from another, in
 * milliseconds. Until another member knows that the removal is committed, its vote may be needed to
 * find out: of two members, the one that is left cannot lead without it.
 */
const farewellMs = 60_000;

export class PeerAdmission {
  readonly #options: PeerAdmissionOptions;
  /**
   * Removed, and this member will still know that after any crash. Only then are they told, because
   * they go for good, and with them a vote: of two members, the one that is left must never again
   * need the other's.
   */
  readonly #told = new Set<MemberId>();
  #isLeaving = false;
  #isExpelled = false;

  constructor(options: PeerAdmissionOptions) {
    this.#options = options;
  }

  /** Why `speaker` is not listened to; undefined when it is. */
  refusalOf({ from, incarnation, program = '' }: Speaker): Refusal | undefined {
    const members = this.#options.members();
    if (members === undefined) return undefined;
    if (this.#told.has(from)) return Refusal.removed;
    const known = members.incarnationOf(from);
    if (known !== 0n && known !== incarnation) return Refusal.otherIncarnation;
    return isAtLeast(program, members.neededVersion) ? undefined : `needs kvd ${members.neededVersion} or later`;
  }

  /**
   * Whether the member is on the list as applied here. A leader always has everyone on it who may
   * ask something of it: it applied all changes of the members before it was elected.
   */
  isMember(id: MemberId): boolean {
    return this.#options.members()?.has(id) === true;
  }

  /** Whether messages of this member go unread. */
  isRemoved(id: MemberId): boolean {
    return this.#options.members()?.wasRemoved(id) === true;
  }

  /** Another member refused this one. */
  refusedBy(peer: MemberId, refusal: Refusal): void {
    this.#options.logger.warn('a peer rejected this member', { peer: formatId(peer), reason: refusal });
    this.#expel(refusal);
  }

  /**
   * The members changed, or became known at the start. One that was removed itself waits for
   * another to say so, and ends. One whose id belongs to another data directory ends at once: it
   * started without data while no informed member could be asked, and learns it from the log that
   * it is sent now.
   */
  membersChanged(): void {
    const { memberId, incarnation, clock, logger } = this.#options;
    const refusal = this.refusalOf({ from: memberId, incarnation });
    if (refusal === Refusal.otherIncarnation) {
      logger.warn('this member is registered with a different data directory', { member: formatId(memberId) });
      // Not in the midst of applying an entry.
      clock.soon(() => this.#expel(refusal));
      return;
    }
    this.#prepareToTell();
    if (this.#isLeaving || !this.isRemoved(memberId)) return;
    this.#isLeaving = true;
    logger.warn('this member was removed from the cluster; waiting for a peer to confirm the removal', {
      member: formatId(memberId),
      limitMs: farewellMs,
    });
    clock.after(farewellMs, () => this.#expel(Refusal.removed));
  }

  #prepareToTell(): void {
    const { members, makeDurable, refusalsChanged } = this.#options;
    const removed = (members()?.removedIds() ?? []).filter((id) => !this.#told.has(id));
    if (removed.length === 0) return;
    makeDurable().then(
      () => {
        for (const id of removed) this.#told.add(id);
        refusalsChanged();
      },
      // The disk said no, which ends the member elsewhere; or it is being stopped.
      () => {},
    );
  }

  #expel(refusal: Refusal): void {
    if (this.#isExpelled) return;
    this.#isExpelled = true;
    this.#options.onExpelled(expulsion(this.#options.memberId, refusal, this.#options.names));
  }
}

/**
 * The error for the operator of a member that the cluster rejects. The peer may itself belong to a
 * cluster that was bootstrapped by accident with the same IDs, so this directory may hold the only
 * copy of the data.
 */
export function expulsion(memberId: MemberId, refusal: Refusal, names: SettingNames): StartError {
  const id = formatId(memberId);
  if (refusal === Refusal.removed) {
    return new StartError(
      `the member has been permanently removed from the cluster (member ${id}). Keep its data directory until you have checked ` +
        `that the running cluster has your data. To run a member here again, add it with ${names.memberAdd} and start it on ` +
        `a new data directory with ${names.existingState}`,
    );
  }
  return new StartError(
    `member ${id} has already been bootstrapped from another data directory. Do not delete either directory: if the other ` +
      'members were started without their data, they formed a new, empty cluster; stop them and put their directories back. ' +
      'If the running cluster has your data, put back the directory that this member last used. If that is lost, start it ' +
      `on a new data directory with ${names.rejoinAfterDataLoss}, or replace it manually: ${names.replaceMember(id)}, ` +
      `and start it with ${names.existingState}`,
  );
}
