/** What the endpoint pool knows about one endpoint. */
import type { Channel } from '../transport/channel.ts';
import type { Endpoint } from '../transport/endpoint.ts';
import type { Flight } from './flights.ts';
import type { Credentials } from './login.ts';
import type { WriteSession } from './write-session.ts';

/** An endpoint with its connection and health. */
export interface Slot {
  readonly endpoint: Endpoint;
  /** The channel, opened on first use. */
  channel: Channel | undefined;
  isDialing: boolean;
  /** Number of connection attempts so far. */
  dials: number;
  /** Number of consecutive failed connection attempts. */
  misses: number;
  failures: number;
  /** Monotonic time at which the backoff ends. It is in the past for a healthy endpoint. */
  downUntilMs: number;
  /** Start time of the first call since the last response, or undefined if there was none. */
  pendingSinceMs: number | undefined;
  lastError: unknown;
  /** Issues request IDs. Created by the first write. */
  session: WriteSession | undefined;
  /** Callbacks that interrupt the streams on this connection. */
  readonly streams: Set<(reason: unknown) => void>;
  readonly flights: Flight[];
  /** True from a stall of another connection until this one responds or is replaced. */
  isSuspect: boolean;
  /** True if the last check found that this member cannot serve calls, while another one can. */
  isAvoided: boolean;
  /** Whether a call has timed out or found no quorum since the last check. */
  hasFailedCall: boolean;
  /** Start time of the monitor's last check, or Infinity during one. */
  checkedMs: number;
  /** Number of probes that only its streams and parked calls have caused. */
  routineProbes: number;
  /** Number of consecutive checks that found the member stalled. */
  stalledChecks: number;
  /** The credentials that the member last rejected in a probe. */
  rejectedCredentials: Credentials | undefined;
}

export function newSlot(endpoint: Endpoint): Slot {
  return {
    endpoint,
    channel: undefined,
    isDialing: false,
    dials: 0,
    misses: 0,
    failures: 0,
    downUntilMs: 0,
    pendingSinceMs: undefined,
    lastError: undefined,
    session: undefined,
    streams: new Set(),
    flights: [],
    isSuspect: false,
    isAvoided: false,
    hasFailedCall: false,
    checkedMs: Number.NEGATIVE_INFINITY,
    routineProbes: 0,
    stalledChecks: 0,
    rejectedCredentials: undefined,
  };
}
