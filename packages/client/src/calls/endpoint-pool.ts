/**
 * Balances calls round robin across the connected endpoints. The first call connects to all of them
 * in the background, so an unresponsive endpoint delays no call while another one works. A failed
 * endpoint is retried with exponential backoff. See docs/internals/failover.md.
 */
import { type Backoff, backoffDelayMs, type Clock, type Random } from '@quorate/base';
import { Status } from '@quorate/proto';
import { deadlineError, RpcError } from '../common/errors.ts';
import type { Endpoint } from '../transport/endpoint.ts';
import { type Connection, type Departure, Dialer, type DialOutcome } from './connection.ts';
import type { Flight, FlightKind } from './flights.ts';

/**
 * Limits on how long a call waits for a connection. Unless `isUnbounded` is set, the call also
 * fails after {@link roundsMax} attempts per endpoint.
 */
export interface WaitLimits {
  /** The call's deadline in monotonic time. */
  readonly deadlineMs: number | undefined;
  /** Deadline for reaching an endpoint. The call itself may take longer. */
  readonly reachByMs: number | undefined;
  /** True if the caller passed an infinite timeout. */
  readonly isUnbounded?: boolean;
  readonly signal: AbortSignal | undefined;
}

export interface PoolOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Called for every failed connection and call. */
  readonly onFailure?: (endpoint: Endpoint, error: unknown) => void;
  /** Called once per outage, when every endpoint has failed two connection attempts in a row. */
  readonly onOutage?: (endpoint: Endpoint, error: unknown) => void;
}

const roundsMax = 100;

export abstract class EndpointPool {
  /** The configured endpoints. */
  readonly dialers: readonly Dialer[];
  /** Every open connection, including retired ones that still have calls. */
  protected readonly connections: Set<Connection> = new Set();
  protected readonly clock: Clock;
  readonly #options: PoolOptions;
  readonly #backoff: Backoff;
  /** Callbacks of the calls that wait for a connection. They receive one that was refused. */
  readonly #wakers = new Set<(refused: Connection | undefined) => void>();
  #cursor = 0;
  #isOutage = false;
  /** Set once the pool is closed. */
  #closedError: (() => unknown) | undefined;

  constructor(endpoints: readonly Endpoint[], backoff: Backoff, options: PoolOptions) {
    this.dialers = endpoints.map((endpoint) => new Dialer(endpoint));
    this.clock = options.clock;
    this.#options = options;
    this.#backoff = backoff;
  }

  /** Returns the dialer of the endpoint to which a call is pinned, or undefined to ignore the pin. */
  abstract pin(endpoint: string): Dialer | undefined;

  /** Registers an attempt, which the caller must end. A stream always gets a flight. */
  abstract track(connection: Connection, kind: FlightKind, departure: Departure): Flight | undefined;

  /** Records that a member found no quorum. `hasWaited` is true if the member has already allowed for an election. */
  abstract doubt(connection: Connection, hasWaited?: boolean): void;

  /** Records that an attempt has timed out, in the client or in the member. */
  abstract timedOut(connection: Connection, flight: Flight | undefined): void;

  /** Records that a connection has failed to respond in time. */
  abstract stalled(connection: Connection): void;

  /** Replaces a connection whose member has reported a timeout, which says nothing about the other connections. */
  abstract redial(connection: Connection): void;

  /** Starts to connect the endpoint's connection, which it creates if necessary. */
  protected abstract connect(dialer: Dialer): Promise<void>;

  get isClosed(): boolean {
    return this.#closedError !== undefined;
  }

  /** Number of dials so far to the configured endpoints. */
  get dialCount(): number {
    return this.dialers.reduce((sum, { dials }) => sum + dials, 0);
  }

  /** Returns the error for a call after {@link close}. */
  closedError(): unknown {
    return this.#closedError!();
  }

  /**
   * Returns the next connection, or undefined if the caller has to use {@link acquire}. Starts
   * dialing the endpoints that it skips.
   */
  ready(only: Dialer | undefined, _isFirstAttempt = false): Connection | undefined {
    if (this.isClosed) return undefined;
    const dialers = only === undefined ? this.dialers : [only];
    const nowMs = this.clock.nowMs();
    const first = this.#cursor;
    let avoided: Connection | undefined;
    for (let i = 0; i < dialers.length; i += 1) {
      const dialer = dialers[(first + i) % dialers.length]!;
      const connection = this.connectionOf(dialer, nowMs);
      if (connection === undefined) continue;
      if (only !== undefined) return connection;
      if (connection.state === 'avoided') avoided ??= connection;
      if (connection.state !== 'serving') continue;
      this.#cursor = (first + i + 1) % dialers.length;
      return connection;
    }
    if (avoided !== undefined) this.#cursor = (dialers.indexOf(avoided.dialer) + 1) % dialers.length;
    return avoided;
  }

  /**
   * Resolves with a connection whose channel is connected or will fail immediately with the reason.
   * Rejects with RpcError when a deadline passes first.
   */
  async acquire(only: Dialer | undefined, waitLimits: WaitLimits): Promise<Connection> {
    const dialers = only === undefined ? this.dialers : [only];
    const lastRound = roundsOf(dialers) + roundsMax * dialers.length;
    for (;;) {
      this.#throwIfOver(waitLimits, dialers);
      if (waitLimits.isUnbounded !== true && roundsOf(dialers) > lastRound) throw this.#unreachable(dialers);
      const connected = this.ready(only);
      if (connected !== undefined) return connected;
      const refused = await this.#change(dialers, waitLimits);
      // If no other endpoint is connected, use the refused one so that the call fails with the
      // reason.
      if (refused !== undefined && !this.isClosed) return this.ready(only) ?? refused;
    }
  }

  /** Backs off from the connection's endpoint, exponentially and with up to 50% jitter. */
  failed({ dialer, state }: Connection, error: unknown): void {
    this.#options.onFailure?.(dialer.endpoint, error);
    if (state === 'retired') return;
    dialer.lastError = error;
    this.#backOff(dialer);
    // A single refused connection may only mean that the member is starting.
    if (this.#isOutage || !this.dialers.every(({ misses }) => misses > 1)) return;
    this.#isOutage = true;
    this.#options.onOutage?.(dialer.endpoint, error);
  }

  /** Records a response to a call. */
  succeeded(connection: Connection): void {
    if (connection.state !== 'retired') connection.dialer.resetBackoff();
    this.#isOutage = false;
    connection.flightsAtResponse = connection.flights.count;
    this.responded(connection);
  }

  /** Ends the streams, rejects the calls that wait for a connection with the result of `error`, and closes all connections. */
  close(error: () => unknown): void {
    this.#closedError ??= error;
    this.wake();
    for (const connection of this.connections) {
      connection.close();
      connection.flights.interrupt(({ kind }) => kind === 'stream', error);
    }
  }

  /** Returns the endpoint's connection if it can be used now, and dials otherwise. */
  protected connectionOf(dialer: Dialer, nowMs: number): Connection | undefined {
    if (dialer.downUntilMs > nowMs) return undefined;
    if (dialer.isConnected) return dialer.connection;
    this.dial(dialer);
    return undefined;
  }

  protected responded(connection: Connection): void {
    connection.responded();
    if (connection.state !== 'suspect') return;
    connection.mark('serving');
    this.wake();
  }

  /** Connects in the background. */
  protected dial(dialer: Dialer): void {
    if (dialer.lastDial === 'pending') return;
    dialer.rounds++;
    const connected = this.connect(dialer);
    const connection = dialer.connection!;
    dialer.lastDial = 'pending';
    connected.then(
      () => this.#dialed(connection, connection.channel.isConnected ? 'connected' : 'refused'),
      (error: unknown) => this.#dialed(connection, 'timedOut', error),
    );
  }

  protected wake(refused?: Connection): void {
    for (const wake of [...this.#wakers]) wake(refused);
  }

  protected reasonOf({ lastError }: Dialer): string {
    if (lastError instanceof RpcError) return lastError.details;
    // Other errors are local, such as a key that does not match its certificate.
    return lastError instanceof Error ? lastError.message : 'no connection yet';
  }

  #dialed(connection: Connection, outcome: DialOutcome, error?: unknown): void {
    const { dialer } = connection;
    if (connection.state === 'retired' || this.isClosed) return;
    dialer.lastDial = outcome;
    if (outcome === 'connected') connection.connectedMs ??= this.clock.nowMs();
    dialer.misses = outcome === 'connected' ? 0 : dialer.misses + 1;
    // A call that finds no other endpoint will report the reason.
    if (outcome === 'refused') this.#backOff(dialer);
    if (outcome === 'timedOut') this.failed(connection, error);
    if (outcome !== 'connected') this.#interruptStreams(dialer);
    this.wake(outcome === 'refused' ? connection : undefined);
  }

  /** Interrupts the streams on the earlier sockets of an endpoint that cannot be dialed. They may hold its last connection slots. */
  #interruptStreams(dialer: Dialer): void {
    const reason = (): RpcError => unreachable(dialer, 'the member is not responding');
    for (const connection of this.connections)
      if (connection.dialer === dialer) connection.flights.interrupt(({ kind }) => kind === 'stream', reason);
  }

  #backOff(dialer: Dialer): void {
    const nowMs = this.clock.nowMs();
    // All calls in flight fail together when a member goes down. Count them as one failure.
    if (dialer.downUntilMs > nowMs) return;
    const downMs = backoffDelayMs(this.#backoff, dialer.failures++);
    // Jitter keeps clients that lost the same member from reconnecting simultaneously.
    dialer.downUntilMs = nowMs + downMs * (0.5 + this.#options.random.below(1_000) / 2_000);
  }

  #throwIfOver({ deadlineMs, reachByMs, signal }: WaitLimits, dialers: readonly Dialer[]): void {
    signal?.throwIfAborted();
    if (this.isClosed) throw this.closedError();
    const nowMs = this.clock.nowMs();
    if (deadlineMs !== undefined && deadlineMs <= nowMs) {
      throw deadlineError({
        endpoint: '',
        sent: false,
        cause: this.#unreachable(dialers),
        explanation: dialers.map((dialer) => `${dialer.endpoint.text}: ${this.reasonOf(dialer)}`).join('; '),
      });
    }
    if (reachByMs !== undefined && reachByMs <= nowMs) throw this.#unreachable(dialers);
  }

  /** Builds the error for unreachable endpoints from the most recent failure. */
  #unreachable(dialers: readonly Dialer[]): RpcError {
    const failed = dialers.filter(({ failures }) => failures > 0).sort((a, b) => b.downUntilMs - a.downUntilMs)[0];
    const dialer = failed ?? dialers[0]!;
    return unreachable(dialer, this.reasonOf(dialer));
  }

  /** Resolves when a dial, a probe or a backoff ends, with the connection if it was refused. */
  #change(dialers: readonly Dialer[], { deadlineMs, reachByMs, signal }: WaitLimits): Promise<Connection | undefined> {
    const { clock } = this;
    const never = Number.POSITIVE_INFINITY;
    const isBalanced = dialers === this.dialers;
    const pausesEnd = dialers.map(({ lastDial, connection, downUntilMs }) =>
      lastDial === 'pending' || (isBalanced && connection?.state === 'suspect') ? never : downUntilMs,
    );
    const untilMs = Math.min(...pausesEnd, deadlineMs ?? never, reachByMs ?? never);
    return new Promise((resolve, reject) => {
      const over = (): void => {
        timer?.cancel();
        this.#wakers.delete(wake);
        signal?.removeEventListener('abort', abort);
      };
      const wake = (refused: Connection | undefined): void => {
        if (refused !== undefined && !dialers.includes(refused.dialer)) return;
        over();
        resolve(refused);
      };
      const abort = (): void => {
        over();
        reject(signal?.reason);
      };
      const timer =
        untilMs === never ? undefined : clock.after(Math.max(untilMs - clock.nowMs(), 0), () => wake(undefined));
      this.#wakers.add(wake);
      signal?.addEventListener('abort', abort, { once: true });
    });
  }
}

function unreachable({ endpoint }: Dialer, details: string): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details, endpoint: endpoint.text, sent: false });
}

function roundsOf(dialers: readonly Dialer[]): number {
  return dialers.reduce((sum, { rounds }) => sum + rounds, 0);
}
