/** The attempts in flight that the endpoint pool monitors, and may interrupt so that they continue elsewhere. */
import type { Interruptible } from '../transport/channel.ts';

/**
 * A `stream` resumes after an interruption, whereas a `parked` call such as Lock fails. The other attempts
 * normally end soon. A `final` one cannot be retried, so it is never interrupted.
 */
export type FlightKind = 'retriable' | 'final' | 'stream' | 'parked';

/** An attempt in flight. It uses `private` instead of `#` fields, which cost more per object. */
export class Flight implements Interruptible {
  readonly kind: FlightKind;
  readonly sentMs: number;
  call: Interruptible['call'] = undefined;
  /** Why the attempt was interrupted. It replaces the transport's error. */
  reason: unknown = undefined;
  private readonly flights: Flight[];
  /** The position in `flights`, or -1 after the end. */
  private index: number;

  /** Adds itself to `flights`. That is an unordered array, because a Set would hash every call. */
  constructor(flights: Flight[], kind: FlightKind, sentMs: number) {
    this.kind = kind;
    this.sentMs = sentMs;
    this.flights = flights;
    this.index = flights.push(this) - 1;
  }

  /** Cancels the attempt, if its transport supports that. */
  interrupt(reason: unknown): void {
    if (this.call === undefined) return;
    this.reason = reason;
    this.end();
    this.call.cancel();
  }

  /** Removes the attempt from its list. Idempotent. */
  end(): void {
    if (this.index < 0) return;
    const last = this.flights.pop()!;
    if (last !== this) this.flights[this.index] = last;
    last.index = this.index;
    this.index = -1;
  }
}
