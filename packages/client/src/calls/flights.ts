/** The attempts in flight on a connection, which can be interrupted so that they continue elsewhere. */
import type { Interruptible } from '../transport/channel.ts';

/**
 * A `stream` resumes after an interruption, whereas a `parked` call such as Lock fails. The other attempts
 * normally end soon. A `final` one cannot be retried, so it is never interrupted.
 */
export type FlightKind = 'retriable' | 'final' | 'stream' | 'parked';

export class Flights {
  /** An unordered array, because a Set would hash every call. */
  readonly all: Flight[] = [];
  /** Number of flights so far. */
  count = 0;
  onEmpty: (() => void) | undefined;

  /** Interrupts the selected flights in the order in which they began, so that their retries keep it. */
  interrupt(isSelected: (flight: Flight) => boolean, reason: () => unknown): void {
    const selected = this.all.filter(isSelected).sort((a, b) => a.sequence - b.sequence);
    for (const flight of selected) flight.interrupt(reason());
  }
}

/** An attempt in flight. It uses `private` instead of `#` fields, which cost more per object. */
export class Flight implements Interruptible {
  kind: FlightKind;
  readonly sentMs: number;
  readonly sequence: number;
  /** Whether it causes probes, and moves if they fail. */
  readonly isMonitored: boolean;
  readonly requestBytes: number;
  /** Undefined until the attempt is sent, or if its transport cannot cancel it. */
  call: Interruptible['call'] = undefined;
  /** Why the attempt was interrupted. It replaces the transport's error. */
  reason: unknown = undefined;
  private readonly flights: Flights;
  /** The position in `flights`, or -1 after the end. */
  private index: number;

  /** Adds itself to `flights`. */
  constructor(flights: Flights, kind: FlightKind, sentMs: number, isMonitored: boolean, requestBytes: number) {
    this.kind = kind;
    this.sentMs = sentMs;
    this.sequence = flights.count++;
    this.isMonitored = isMonitored;
    this.requestBytes = requestBytes;
    this.flights = flights;
    this.index = flights.all.push(this) - 1;
  }

  /** Cancels the attempt, if that is possible. */
  interrupt(reason: unknown): void {
    if (this.call === undefined) return;
    this.reason = reason;
    this.call.cancel();
    this.end();
  }

  /** Removes the attempt from its list. Idempotent. */
  end(): void {
    if (this.index < 0) return;
    const { all, onEmpty } = this.flights;
    const last = all.pop()!;
    if (last !== this) all[this.index] = last;
    last.index = this.index;
    this.index = -1;
    if (all.length === 0) onEmpty?.();
  }
}
