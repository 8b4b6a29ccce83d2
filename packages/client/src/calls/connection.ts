/** The state of a pool's endpoints, and of the connections to them. See docs/internals/failover.md. */
import type { Channel } from '../transport/channel.ts';
import type { Endpoint } from '../transport/endpoint.ts';
import { Flight, type FlightKind, Flights } from './flights.ts';
import type { Probes } from './probes.ts';
import type { WriteSession } from './write-session.ts';

export type DialOutcome = 'connected' | 'refused' | 'timedOut';

/**
 * A `serving` connection gets new calls, and an `avoided` one only if none is serving. A `suspect`
 * one gets none until it responds, and a `retired` one never again.
 */
export type ConnectionState = 'serving' | 'suspect' | 'avoided' | 'retired';

/** What a connection needs to know about an attempt. */
export interface Departure {
  /** The endpoint to which the call is pinned, if any. */
  readonly only: Dialer | undefined;
  readonly sentMs: number;
  readonly bytes: Buffer;
}

/** A slow link receives nothing while it sends a larger request, which would start over on each new connection. */
const smallRequestBytesMax = 32 * 1024;

/** An endpoint of the pool: an address to dial, with a backoff. Each dial may reach another member. */
export class Dialer {
  readonly endpoint: Endpoint;
  /** The connection for new calls, opened on first use. */
  connection: Connection | undefined;
  /** The latest dial of that connection. */
  lastDial: DialOutcome | 'pending' | undefined;
  /** Number of dials so far. */
  dials = 0;
  /** Number of those that were not for a trial connection. */
  rounds = 0;
  /** Number of consecutive failed dials. */
  misses = 0;
  /** Number of consecutive failures of dials and calls. */
  failures = 0;
  /** Monotonic time at which the backoff ends. It is in the past for a healthy endpoint. */
  downUntilMs = 0;
  lastError: unknown;
  /** Issues request IDs, which every member accepts. Created by the first write. */
  session: WriteSession | undefined;

  constructor(endpoint: Endpoint) {
    this.endpoint = endpoint;
  }

  get isConnected(): boolean {
    return this.connection?.channel.isConnected === true;
  }

  /** True from a failed dial until the endpoint is connected. */
  get isDown(): boolean {
    return this.misses > 0 && !this.isConnected;
  }

  resetBackoff(): void {
    this.misses = 0;
    this.failures = 0;
    this.downUntilMs = 0;
  }
}

/** One channel to an endpoint, with its state and everything that waits on it. */
export class Connection {
  readonly dialer: Dialer;
  readonly channel: Channel;
  readonly flights: Flights = new Flights();
  /** Identifies the socket among those of the endpoint. It changes when the channel reconnects. */
  dialId = 0;
  /** Number of flights that had begun when a call or a stream last got a response. Probes do not count. */
  flightsAtResponse = 0;
  /** Start time of the first call or probe. */
  firstUsedMs: number | undefined;
  /** Start time of its first dial, if it succeeds another connection. */
  openedMs = 0;
  /** Time at which a dial first succeeded within its timeout. */
  connectedMs: number | undefined;
  /** Number of replacements in quick succession that led to it. */
  streak = 0;
  readonly #probes: Probes | undefined;
  #state: ConnectionState = 'serving';
  /** Start time of the first call or probe since the last response, or undefined if there was none. */
  #pendingSinceMs: number | undefined;
  /** The channel's count of bytes at that time. */
  #bytesRead: number | undefined;
  /** Start time of the first call since the last response. Probes do not count. */
  #calledSinceMs: number | undefined;
  #isClosed = false;

  constructor(dialer: Dialer, channel: Channel, probes?: Probes) {
    this.dialer = dialer;
    this.channel = channel;
    this.#probes = probes;
  }

  get state(): ConnectionState {
    return this.#state;
  }

  get hasMonitoredFlights(): boolean {
    return this.flights.all.some(({ isMonitored }) => isMonitored);
  }

  /** Undefined if the connection cannot be probed. */
  get probes(): Probes | undefined {
    return this.channel.carriesAnyPath === true ? this.#probes : undefined;
  }

  /** Changes the state, unless the connection is retired. */
  mark(state: Exclude<ConnectionState, 'retired'>): void {
    if (this.#state !== 'retired') this.#state = state;
  }

  connect(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    this.dialId = ++this.dialer.dials;
    this.responded();
    return this.channel.connect(timeoutMs, signal);
  }

  /** Registers an attempt, which the caller must end. */
  begin(kind: FlightKind, { only, sentMs, bytes }: Departure): Flight {
    this.expectResponse(sentMs);
    this.#calledSinceMs ??= sentMs;
    return new Flight(this.flights, kind, sentMs, only === undefined && this.probes !== undefined, bytes.length);
  }

  /** Starts to measure the connection's silence, or starts over if it has received part of a response. */
  expectResponse(nowMs: number): void {
    const { bytesRead } = this.channel;
    if ((this.#pendingSinceMs !== undefined && bytesRead === this.#bytesRead) || !this.channel.isConnected) return;
    this.firstUsedMs ??= nowMs;
    this.#pendingSinceMs = nowMs;
    this.#bytesRead = bytesRead;
  }

  responded(): void {
    this.#pendingSinceMs = undefined;
    this.#calledSinceMs = undefined;
  }

  /** Returns true if a call was sent at or before `sinceMs`, and after the last response. */
  hasCalledBy(sinceMs: number): boolean {
    return this.#calledSinceMs !== undefined && this.#calledSinceMs <= sinceMs;
  }

  /** Returns true if a call or a probe has been waiting since `sinceMs` or longer, and nothing has responded. */
  isSilentSince(sinceMs: number): boolean {
    return this.#pendingSinceMs !== undefined && this.#pendingSinceMs <= sinceMs;
  }

  /** Returns true if the silence since `sinceMs` cannot be explained by a slow link. */
  isUnreachableSince(sinceMs: number): boolean {
    if (!this.isSilentSince(sinceMs)) return false;
    const isUploading = this.flights.all.some(({ requestBytes }) => requestBytes > smallRequestBytesMax);
    return this.dialer.isDown || (this.#bytesRead !== undefined && !isUploading);
  }

  /** Takes no more calls. Once those in flight have ended, it closes and calls `onDrained`. */
  retire(onDrained: () => void): void {
    this.#state = 'retired';
    // Only probes need an open channel. Calls in flight complete on a closed one.
    if (this.probes === undefined) this.close();
    this.flights.onEmpty = () => {
      this.close();
      onDrained();
    };
    if (this.flights.all.length === 0) this.flights.onEmpty();
  }

  /** Closes the channel, once the writes that wait for their session on it have been sent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const { session } = this.dialer;
    this.#probes?.close();
    if (session?.isOpening(this.channel) === true) void session.opened!.then(() => this.channel.close());
    else this.channel.close();
  }
}
