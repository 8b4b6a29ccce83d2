/**
 * Decides whether a member of a fleet counts as absent: disconnected, stalled or flapping. See
 * docs/internals/seats.md. It counts ticks, so a pause of this process adds nothing.
 */
import { ProgressState, type ProgressView } from '@quorate/raft';

export interface HealthLimits {
  /** How long a connected member may leave committed entries unacknowledged. */
  readonly stallMs: number;
  /** How long a member must be healthy before its outages are forgotten. */
  readonly stableMs: number;
}

/** What one tick shows of a member. */
export interface HealthSample {
  readonly isConnected: boolean;
  /** Whether this process is connected to a quorum. */
  readonly hasQuorum: boolean;
  /** Only the leader has this. */
  readonly progress: Pick<ProgressView, 'match' | 'state'> | undefined;
  readonly committedIndex: number;
  /** How much of a snapshot is on its way to the member. */
  readonly snapshotBytes: number;
}

export interface Health {
  /** How long the member has been absent, or undefined if it is not. */
  readonly absentMs: number | undefined;
  /** Why it counts as absent although it may be connected. */
  readonly downReason?: 'stalled' | 'flapping' | undefined;
  /** Whether it has had no outage for the stable period. */
  readonly isStable: boolean;
}

/** A shorter outage is a connection that was reset and redialed. */
const failureMinMs = 250;
/** A deployment and its rollback restart a member twice. */
const failuresUntilFlapping = 3;
/** Time to prepare or install a snapshot, in addition to as long as its transfer has taken. */
const snapshotPauseMs = 30_000;

export class MemberHealth {
  readonly #stableMs: number;
  readonly #stall: StallTimer;
  /** Duration of the current outage, and the part of it during which this process had a quorum. */
  #outage = { totalMs: 0, witnessedMs: 0 };
  /** Time since the last failure. */
  #healthyMs = 0;
  /** The failures since the member was last stable, and the time from the first to the last. */
  #failures = { count: 0, spanMs: 0 };

  constructor({ stallMs, stableMs }: HealthLimits) {
    this.#stableMs = stableMs;
    this.#stall = new StallTimer(stallMs);
  }

  /** Takes the current state of the connection, which may have changed since the last tick. */
  current(isConnected: boolean): Health {
    const { count, spanMs } = this.#failures;
    const { totalMs } = this.#outage;
    if (count >= failuresUntilFlapping) {
      const downReason = totalMs < this.#stableMs ? 'flapping' : undefined;
      return { absentMs: Math.max(spanMs, totalMs), downReason, isStable: false };
    }
    if (!isConnected) return { absentMs: totalMs, isStable: false };
    if (this.#stall.isStalled) return { absentMs: totalMs, downReason: 'stalled', isStable: false };
    return { absentMs: undefined, isStable: this.#healthyMs >= this.#stableMs };
  }

  tick(sample: HealthSample, tickMs: number): void {
    this.#stall.tick(sample, tickMs);
    if (sample.isConnected && !this.#stall.isStalled) this.#tickHealthy(tickMs);
    else this.#tickOutage(tickMs, sample.hasQuorum);
  }

  #tickHealthy(tickMs: number): void {
    this.#outage = { totalMs: 0, witnessedMs: 0 };
    this.#healthyMs += tickMs;
    if (this.#healthyMs >= this.#stableMs) this.#failures = { count: 0, spanMs: 0 };
  }

  #tickOutage(tickMs: number, hasQuorum: boolean): void {
    const outage = this.#outage;
    outage.totalMs += tickMs;
    // Without a quorum, this process may be the one that is cut off.
    if (!hasQuorum) return;
    const wasFailure = outage.witnessedMs >= failureMinMs;
    outage.witnessedMs += tickMs;
    if (outage.witnessedMs < failureMinMs) return;
    const { count, spanMs } = this.#failures;
    // A healthy interval becomes part of the absence only once another failure has ended it.
    const intervalMs = count > 0 ? this.#healthyMs : 0;
    this.#failures = wasFailure
      ? { count, spanMs: spanMs + tickMs }
      : { count: count + 1, spanMs: spanMs + intervalMs + outage.witnessedMs };
    this.#healthyMs = 0;
  }
}

/**
 * Measures how long a connected member has not acknowledged entries that a quorum has committed.
 * If all disks stall together, nothing is committed, so no member is blamed.
 */
class StallTimer {
  readonly #stallMs: number;
  #match = 0;
  #waitedMs = 0;
  /** The snapshot transfer since the last acknowledgment, up to when it last advanced. */
  #transfer: { readonly bytes: number; readonly tookMs: number } | undefined;

  constructor(stallMs: number) {
    this.#stallMs = stallMs;
  }

  get isStalled(): boolean {
    return this.#waitedMs >= this.#stallMs + (this.#transfer ? this.#transfer.tookMs + snapshotPauseMs : 0);
  }

  tick({ isConnected, progress, committedIndex, snapshotBytes }: HealthSample, tickMs: number): void {
    if (!isConnected || progress === undefined || progress.match !== this.#match || progress.match >= committedIndex) {
      this.#match = progress?.match ?? 0;
      this.#waitedMs = 0;
      this.#transfer = undefined;
      return;
    }
    // Socket buffers accept the start of a snapshot, so only an acknowledgment ends a stall.
    if (this.isStalled) return;
    this.#waitedMs += tickMs;
    if (progress.state !== ProgressState.snapshot || snapshotBytes === this.#transfer?.bytes) return;
    this.#transfer = { bytes: snapshotBytes, tookMs: (this.#transfer?.tookMs ?? 0) + this.#waitedMs };
    this.#waitedMs = 0;
  }
}
