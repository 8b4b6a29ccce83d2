/**
 * Sends one snapshot on a dedicated connection, so that it does not block Raft messages. It yields
 * to the event loop regularly, because a socket that never applies backpressure would otherwise
 * starve heartbeats.
 */
import { type Clock, Deferred, nextTurn } from '@quorate/base';
import { SnapshotChunk, SnapshotReceipt, Status, services } from '@quorate/proto';
import { type RpcCall, type RpcConnection, type RpcStatus, StatusError } from '@quorate/rpc';
import type { SnapshotChunks } from './peer-transport.ts';

/** Maximum bytes sent per event loop turn. */
const turnBytesMax = 256 * 1024;

export class OutgoingSnapshot {
  readonly #clock: Clock;
  readonly #connection: RpcConnection;
  readonly #call: RpcCall;
  readonly #receipt = new Deferred<SnapshotReceipt>();
  #response: SnapshotReceipt | undefined;
  #isOver = false;
  #moved = new Deferred<void>();

  /** Takes ownership of `connection`. */
  constructor(connection: RpcConnection, clock: Clock) {
    this.#clock = clock;
    this.#connection = connection;
    this.#receipt.promise.catch(() => {
      // send() reports the error, at the latest after the last chunk.
    });
    this.#call = connection.open(services.peer.methods.snapshot.path, {
      onMessage: (message) => {
        this.#response = SnapshotReceipt.decode(message);
      },
      onDrain: () => this.#moved.resolve(),
      onEnd: (status) => this.#over(status),
    });
  }

  /**
   * Resolves when the receiver acknowledges the snapshot, and rejects if it does not. Calls `sent`
   * with the size of each chunk. Must be called only once.
   */
  async send(first: SnapshotChunk, chunks: SnapshotChunks, sent: (bytes: number) => void): Promise<void> {
    try {
      this.#call.send(SnapshotChunk.encode(first));
      let turnBytes = 0;
      for await (const data of chunks) {
        if (this.#isOver) break;
        const bytes = SnapshotChunk.encode(SnapshotChunk.create({ data }));
        sent(bytes.length);
        turnBytes += bytes.length;
        if (!this.#call.send(bytes)) await this.#drained();
        else if (turnBytes >= turnBytesMax) await nextTurn(this.#clock);
        if (turnBytes >= turnBytesMax) turnBytes = 0;
      }
      this.#call.end();
      await this.#receipt.promise;
    } finally {
      this.cancel();
    }
  }

  cancel(): void {
    this.#call.cancel();
    this.#connection.close();
  }

  async #drained(): Promise<void> {
    if (this.#isOver) return;
    this.#moved = new Deferred();
    await this.#moved.promise;
  }

  #over({ code, message }: RpcStatus): void {
    this.#isOver = true;
    this.#moved.resolve();
    if (code !== Status.OK) this.#receipt.reject(new StatusError(code, message));
    else if (this.#response === undefined)
      this.#receipt.reject(new StatusError(Status.INTERNAL, 'the peer did not acknowledge the snapshot'));
    else this.#receipt.resolve(this.#response);
  }
}
