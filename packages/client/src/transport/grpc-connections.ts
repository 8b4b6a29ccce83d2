/**
 * The grpc-js connections to one endpoint. Extra connections are opened while more unary calls are
 * in flight than one can carry. Queuing them instead could deadlock, because a call such as a lock
 * request may depend on a later call.
 */
import type { Client } from '@grpc/grpc-js';

/**
 * Maximum unary calls per connection. Node.js 24 closes a connection with more than 5,000 pending
 * frames, and calls above the server's concurrent stream limit count toward that.
 */
const callsMax = 4_000;

interface Connection {
  readonly client: Client;
  callCount: number;
}

export class GrpcConnections {
  /** The permanent connection, which stays open until `close`. */
  readonly first: Client;
  readonly #open: () => Client;
  readonly #connections: Connection[];

  constructor(open: () => Client) {
    this.#open = open;
    this.first = open();
    this.#connections = [{ client: this.first, callCount: 0 }];
  }

  /** Starts a unary call, which must call `onEnd` exactly once when it completes. */
  begin<T>(call: (client: Client, onEnd: () => void) => T): T {
    const connection = this.#connections.find(({ callCount }) => callCount < callsMax) ?? this.#add();
    connection.callCount++;
    return call(connection.client, () => this.#ended(connection));
  }

  close(): void {
    for (const { client } of this.#connections) client.close();
  }

  #add(): Connection {
    const connection = { client: this.#open(), callCount: 0 };
    this.#connections.push(connection);
    return connection;
  }

  #ended(connection: Connection): void {
    connection.callCount--;
    if (connection.callCount > 0 || connection.client === this.first) return;
    this.#connections.splice(this.#connections.indexOf(connection), 1);
    connection.client.close();
  }
}
