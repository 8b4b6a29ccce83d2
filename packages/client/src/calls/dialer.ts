/** An endpoint of the pool: an address to dial, with a backoff. Each dial may reach another member. */
import type { Endpoint } from '../transport/endpoint.ts';
import type { Connection } from './connection.ts';
import type { WriteSession } from './write-session.ts';

export type DialOutcome = 'connected' | 'refused' | 'timedOut';

export class Dialer {
  readonly endpoint: Endpoint;
  /** The connection for new calls, opened on first use. */
  connection: Connection | undefined;
  /** The latest dial of that connection. */
  lastDial: DialOutcome | 'pending' | undefined;
  /** Number of dials so far. */
  dials = 0;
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
