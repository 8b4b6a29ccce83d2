/** The pool of an embedded handle. Its one channel connects and finds a member itself, so nothing fails over here. */
import type { Backoff } from '@quorate/base';
import type { Channel } from '../transport/channel.ts';
import { lacksQuorum } from './call-retry.ts';
import { Connection, type Departure, type Dialer } from './connection.ts';
import { EndpointPool, type PoolOptions } from './endpoint-pool.ts';
import type { Flight, FlightKind } from './flights.ts';

/** The name of an embedded handle's only endpoint. */
export const embeddedEndpoint = 'embedded';

/** An attempt is cheap. */
const backoff: Backoff = { initialMs: 50, maxMs: 500 };
/** There is no other endpoint to try. */
const dialTimeoutMs = 3_600_000;

export class EmbeddedPool extends EndpointPool {
  readonly #connection: Connection;
  /** Ends the dial, because the channel outlives the pool. */
  readonly #closing = new AbortController();

  constructor(channel: Channel, options: PoolOptions) {
    super([{ text: embeddedEndpoint, host: '', port: 0, security: 'plain' }], backoff, options);
    this.#connection = new Connection(this.dialers[0]!, channel);
    this.#connection.dialer.connection = this.#connection;
    this.connections.add(this.#connection);
  }

  /** Every endpoint means the handle's own member. */
  pin(): undefined {}

  track(connection: Connection, kind: FlightKind, departure: Departure): Flight | undefined {
    return kind === 'stream' ? connection.begin(kind, departure) : undefined;
  }

  doubt(): void {}

  timedOut(): void {}

  stalled(): void {}

  redial(): void {}

  override ready(only: Dialer | undefined, isFirstAttempt = false): Connection | undefined {
    const { channel, dialer } = this.#connection;
    // Calls that wait for a quorum must not delay those that need none, such as a status.
    const skipsBackoff = isFirstAttempt && (dialer.downUntilMs === 0 || lacksQuorum(dialer.lastError));
    return skipsBackoff && !this.isClosed && channel.isConnected ? this.#connection : super.ready(only);
  }

  override close(error: () => unknown): void {
    super.close(error);
    this.#closing.abort();
  }

  protected connect(): Promise<void> {
    return this.#connection.connect(dialTimeoutMs, this.#closing.signal);
  }

  /** During a takeover, the last error only says how the connection to the previous owner ended. */
  protected override reasonOf(dialer: Dialer): string {
    return dialer.lastDial === 'pending' ? 'no member is available yet' : super.reasonOf(dialer);
  }
}
