/** One outgoing stream of Raft messages: exchanges hellos, and writes batches under backpressure. */
import type { Counter } from '@quorate/base';
import { Batch, type Hello, services } from '@quorate/proto';
import type { RpcCall, RpcConnection, RpcStatus } from '@quorate/rpc';
import type { PeerStream } from './peer-transport.ts';
import { SendQueue } from './send-queue.ts';

export interface RaftStreamOptions {
  readonly hello: Hello;
  readonly sentBytes: Counter;
  /** Called when {@link RaftStream.peerHello} is set. */
  readonly onAccepted: () => void;
  readonly onEnd: (status: RpcStatus) => void;
}

export class RaftStream {
  readonly queue: SendQueue;
  /** The peer's only message on the stream, which accepts it. */
  peerHello: Hello | undefined;
  readonly #connection: RpcConnection;
  readonly #call: RpcCall;
  readonly #sentBytes: Counter;
  /** Whether a batch has met backpressure. Later ones are queued until the call drains. */
  #isFull = false;

  constructor(kind: PeerStream, connection: RpcConnection, { hello, sentBytes, onAccepted, onEnd }: RaftStreamOptions) {
    this.queue = new SendQueue(kind);
    this.#connection = connection;
    this.#sentBytes = sentBytes;
    this.#call = connection.open(services.peer.methods.raft.path, {
      onMessage: (bytes) => {
        this.peerHello ??= Batch.decode(bytes).hello;
        if (this.peerHello !== undefined) onAccepted();
      },
      onEnd,
      onDrain: () => {
        // The drain of the hello must not release messages to a peer that is not verified yet.
        if (this.#isFull) this.#writeUntilFull();
      },
    });
    this.#write({ hello, messages: [] });
  }

  /** Writes queued messages to the socket now. Those that do not fit follow when the call drains. */
  flush(): void {
    if (this.#isFull || this.queue.count === 0) return;
    this.#writeUntilFull();
    this.#connection.flush();
  }

  cancel(): void {
    this.#call.cancel();
  }

  #writeUntilFull(): void {
    this.#isFull = false;
    while (!this.#isFull && this.queue.count > 0) {
      this.#isFull = !this.#write({ hello: undefined, messages: this.queue.takeBatch() });
    }
  }

  #write(batch: Batch): boolean {
    const bytes = Batch.encode(batch);
    this.#sentBytes.add(bytes.length);
    return this.#call.send(bytes);
  }
}
