/**
 * Publishes what simulated processes do: their requests, responses and timers. Faults wait for
 * these events, and take their durations from the timers that are pending.
 */

/**
 * `write` is the first application of a revision, on any member. At a `proposal`, a client has just
 * sent a write, or an embedded handle is about to. At a `commit`, the write is done, but its response is still in flight. At a `read`,
 * the client has the response, but the code that `simulate` tests has not acted on it yet. A
 * `service-read` is the same moment in a call to a service.
 */
export type EventSource = 'request' | 'response' | 'timer' | 'write' | 'proposal' | 'commit' | 'read' | 'service-read';

export interface ProcessHandle {
  readonly alive: boolean;
}

export interface ProcessEvent {
  readonly source: EventSource;
  /** Equal for events that come from the same step of the same code, as far as that is known. */
  readonly kind: string;
  /** Describes the event in a timeline. */
  readonly text: string;
  readonly process: ProcessHandle;
  /** The connection that carries the message, if any. */
  readonly connection?: FaultyConnection | undefined;
}

/** The faults that the client's end of a connection supports. */
export interface FaultyConnection {
  /** The process at the other end, while the connection is open. */
  readonly server: ProcessHandle | undefined;
  reset(lateMs?: number): void;
  stall(direction: 'requests' | 'responses', durationMs: number): void;
}

export interface PendingTimer {
  readonly process: ProcessHandle | undefined;
  /** The virtual time at which it fires. */
  readonly dueMs: number;
}

export class ProcessEvents {
  /** The process that was entered last. The promises of a callback settle before the next one. */
  current: ProcessHandle | undefined;
  /** Returns true if the event has triggered a fault. Publishers skip their work while it is undefined. */
  listener: ((event: ProcessEvent) => unknown) | undefined;
  /** The pending timers that were set while there was a listener. */
  readonly timers: Set<PendingTimer> = new Set();
}
