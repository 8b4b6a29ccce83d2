/** Tracks a replica's request to give up its seat, and settles the calls of `leave()`. */
import { type Clock, Deferred, type Timer } from '@quorate/base';
import type { FleetStatusResponse, PeerSeatResponse } from '@quorate/proto';
import type { LeaveMode } from './replica.ts';

/** How long a voter stays after it has seen a shutdown of the fleet, so that the others see it too. */
const lingerMs = 250;

export class Departure {
  readonly #clock: Clock;
  readonly #left = new Deferred<void>();
  /** Resolves when the replica has a seat that no other replica could take. */
  #stranded = new Deferred<void>();
  #hasBegun = false;
  /** Whether a spare existed or a handover was in progress, according to the leader's last response. */
  #hasSuccessor = true;
  /** Whether the replica may exit with its seat, as far as it knows. */
  #mayExit = false;
  /** Resolves when `#mayExit` becomes true. Undefined unless a caller is waiting for that. */
  #released: Deferred<void> | undefined;
  #linger: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    // A replica can be closed without anyone waiting for it to leave.
    this.#left.promise.catch(() => {});
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Whether the replica is staying for the sake of the quorum, and so needs frequent responses. */
  get isWaiting(): boolean {
    return this.#released !== undefined;
  }

  begin(): void {
    this.#hasBegun = true;
  }

  /** Resolves when the condition of `mode` holds. */
  finished(mode: LeaveMode): Promise<void> {
    if (mode === 'leave') return this.#left.promise;
    if (mode === 'leaveIfSpare') return Promise.race([this.#left.promise, this.#stranded.promise]);
    if (this.#mayExit) return Promise.resolve();
    this.#released ??= new Deferred();
    return Promise.race([this.#left.promise, this.#released.promise]);
  }

  hasNoSeat(): void {
    if (!this.#hasBegun) return;
    this.#left.resolve();
    this.#release();
  }

  /** Takes a confirmed response. `isLeavingVoter` describes the report that it responds to. */
  update({ status, hasAllReports }: PeerSeatResponse, isLeavingVoter: boolean): void {
    const hasSuccessor = status === undefined || status.spares > 0 || status.handover;
    if (isLeavingVoter && hasSuccessor) this.#mayExit = false;
    else if (isLeavingVoter) this.#checkExit(status!, hasAllReports);
    if (!hasSuccessor && !hasAllReports) return;
    this.#hasSuccessor = hasSuccessor;
    if (isLeavingVoter) this.#giveUpIfStranded();
  }

  /**
   * Stops waiting for a leader if that is pointless: the other voters may have been stopped too, and
   * an election would not produce a spare.
   */
  lostLeader(isConnectedToQuorum: boolean): void {
    if (isConnectedToQuorum) this.#mayExit = false;
    else if (this.#hasBegun) this.#release();
    this.#giveUpIfStranded();
  }

  abort(error: Error): void {
    this.#linger?.cancel();
    this.#left.reject(error);
  }

  #checkExit({ replicas }: FleetStatusResponse, hasAllReports: boolean): void {
    const voters = replicas.filter(({ role }) => role === 'voter');
    const running = voters.filter(({ isDown }) => !isDown);
    const staying = running.filter(({ isLeaving }) => !isLeaving);
    if (voters.length === 1 || (hasAllReports && staying.length > voters.length / 2)) this.#release();
    else if (staying.length > 0) this.#mayExit = false;
    else this.#linger ??= this.#clock.after(lingerMs, () => this.#release());
  }

  #release(): void {
    this.#mayExit = true;
    this.#released?.resolve();
    this.#released = undefined;
    this.#linger?.cancel();
    this.#linger = undefined;
  }

  #giveUpIfStranded(): void {
    if (this.#hasSuccessor) return;
    this.#stranded.resolve();
    this.#stranded = new Deferred();
  }
}
