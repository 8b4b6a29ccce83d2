/**
 * Tracks a replica's request to give up its seat, and settles the calls of `leave()`.
 * docs/internals/seats.md states the invariant.
 */
import { type Clock, Deferred, type Timer } from '@quorate/base';
import type { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import { keepsQuorum } from './fleet-status.ts';
import type { LeaveMode } from './replica.ts';

/** How long a voter stays after it has found that waiting is futile, so that the other leaving voters find that too. */
const lingerMs = 250;
/** How long a leader must have been silent before a missing quorum counts as lost. */
const quorumTimeoutMs = 2_000;

export class Departure {
  readonly #clock: Clock;
  readonly #isConnectedToQuorum: () => boolean;
  readonly #left = new Deferred<void>();
  /** The calls that wait for the other modes. */
  readonly #pending = new Map<Exclude<LeaveMode, 'leave'>, Deferred<void>>();
  #hasBegun = false;
  /** Whether a spare existed or a handover was in progress, when a leader last knew. */
  #hasSuccessor = false;
  /** Whether the leader's last response lets the replica exit with its seat. */
  #mayExit = false;
  #linger: Timer | undefined;
  #quorumTimer: Timer | undefined;

  constructor(clock: Clock, isConnectedToQuorum: () => boolean) {
    this.#clock = clock;
    this.#isConnectedToQuorum = isConnectedToQuorum;
    // A replica can be closed without anyone waiting for it to leave.
    this.#left.promise.catch(() => {});
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Whether a call could resolve with the seat kept, and so needs frequent responses. */
  get isWaiting(): boolean {
    return this.#pending.size > 0;
  }

  /** Whether the replica keeps running until its exit is safe. */
  get awaitsExit(): boolean {
    return this.#pending.has('awaitSafeExit');
  }

  begin(): void {
    this.#hasBegun = true;
  }

  /** Resolves when the condition of `mode` holds. */
  finished(mode: LeaveMode): Promise<void> {
    if (mode === 'leave') return this.#left.promise;
    if (mode === 'awaitSafeExit' && this.#mayExit) return Promise.resolve();
    const calls = this.#pending.get(mode) ?? new Deferred();
    this.#pending.set(mode, calls);
    this.#watchQuorum();
    return Promise.race([this.#left.promise, calls.promise]);
  }

  hasNoSeat(): void {
    if (!this.#hasBegun) return;
    this.#left.resolve();
    this.#settle('leaveIfSpare');
    this.#release();
  }

  /** Takes a confirmed response. `isLeavingVoter` describes the report that it responds to. */
  update({ status, hasAllReports, mayExit }: PeerSeatResponse, isLeavingVoter: boolean): void {
    this.#watchQuorum();
    const hasSuccessor = status === undefined || status.spares > 0 || status.handover;
    if (hasSuccessor || hasAllReports) this.#hasSuccessor = hasSuccessor;
    if (!isLeavingVoter) return;
    if (hasSuccessor || !hasAllReports) {
      this.#hold();
      return;
    }
    this.#settle('leaveIfSpare');
    if (mayExit || keepsQuorum(status)) this.#release();
    else if (isWorthWaiting(status)) this.#hold();
    else this.#linger ??= this.#clock.after(lingerMs, () => this.#release());
  }

  abort(error: Error): void {
    this.#hold();
    this.#quorumTimer?.cancel();
    this.#left.reject(error);
  }

  #watchQuorum(): void {
    this.#quorumTimer?.cancel();
    if (!this.isWaiting) return;
    this.#quorumTimer = this.#clock.after(quorumTimeoutMs, () => {
      if (!this.#isConnectedToQuorum()) this.#lostQuorum();
      this.#watchQuorum();
    });
  }

  /** No seat can move now. But if the voters are only cut off, a successor can still take this one. */
  #lostQuorum(): void {
    this.#settle('leaveIfSpare');
    if (this.#hasSuccessor) this.#hold();
    else this.#release();
  }

  #hold(): void {
    this.#mayExit = false;
    this.#linger?.cancel();
    this.#linger = undefined;
  }

  #release(): void {
    this.#hold();
    this.#mayExit = true;
    this.#settle('awaitSafeExit');
  }

  #settle(mode: Exclude<LeaveMode, 'leave'>): void {
    this.#pending.get(mode)?.resolve();
    this.#pending.delete(mode);
    if (!this.isWaiting) this.#quorumTimer?.cancel();
  }
}

/** Whether the return of the missing voters would make the exit safe, and another voter is staying for that. */
function isWorthWaiting({ replicas, seats }: FleetStatusResponse): boolean {
  const voters = replicas.filter(({ role }) => role === 'voter');
  return Math.max(seats, voters.length) >= 3 && voters.some(({ isDown, isLeaving }) => !isDown && !isLeaving);
}
