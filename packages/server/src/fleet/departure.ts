/** Tracks a replica's wish to give up its seat, and settles the calls of `leave()`. */
import { Deferred } from '@quorate/base';
import type { PeerSeatResponse } from '@quorate/proto';
import type { LeaveMode } from '../replica/replica.ts';

export class Departure {
  readonly #left = new Deferred<void>();
  /** Resolves when the replica has a seat that no other replica could take. */
  #stranded = new Deferred<void>();
  #hasBegun = false;
  /** Whether a spare existed, or a handover was in progress, when a leader last knew. */
  #hasSuccessor = true;

  constructor() {
    // A replica can be closed without anyone waiting for it to leave.
    this.#left.promise.catch(() => {});
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  begin(): void {
    this.#hasBegun = true;
  }

  finished(mode: LeaveMode): Promise<void> {
    return mode === 'leave' ? this.#left.promise : Promise.race([this.#left.promise, this.#stranded.promise]);
  }

  hasNoSeat(): void {
    if (this.#hasBegun) this.#left.resolve();
  }

  /** Takes a confirmed response. `isLeavingVoter` describes the report that it responds to. */
  update({ status, hasAllReports }: PeerSeatResponse, isLeavingVoter: boolean): void {
    const hasSuccessor = status === undefined || status.spares > 0 || status.handover;
    if (!hasSuccessor && !hasAllReports) return;
    this.#hasSuccessor = hasSuccessor;
    if (isLeavingVoter) this.#giveUpIfStranded();
  }

  /** The other voters may have been stopped too, and an election would not bring a spare. */
  lostLeader(): void {
    this.#giveUpIfStranded();
  }

  abort(error: Error): void {
    this.#left.reject(error);
  }

  #giveUpIfStranded(): void {
    if (this.#hasSuccessor) return;
    this.#stranded.resolve();
    this.#stranded = new Deferred();
  }
}
