/**
 * The outgoing Raft messages of one stream, in order. Queued messages are not encoded, so they
 * share memory with the log. They are sent in bounded batches that take about a millisecond to
 * encode and fit the receiver's size limit.
 */
import { Fifo } from '@quorate/base';
import type { Message } from '@quorate/proto';
import { entriesSizeBytes } from '@quorate/raft';
import type { PeerStream } from './peer-transport.ts';

/** Maximum batch size, unless a single message is larger. */
const batchBytesMax = 256 * 1024;
/** Size limits, which a single message may exceed. */
const queueBytesMax: Readonly<Record<PeerStream, number>> = {
  // Enough for minutes of traffic.
  control: 4 * 1024 * 1024,
  // Far above Raft's in-flight limit.
  log: 64 * 1024 * 1024,
};
/** Upper bound on a message's size, excluding its entries and context. */
const messageOverheadBytes = 64;

export class SendQueue {
  readonly #bytesMax: number;
  #messages = new Fifo<Message>();
  #bytes = 0;

  constructor(stream: PeerStream) {
    this.#bytesMax = queueBytesMax[stream];
  }

  get count(): number {
    return this.#messages.length;
  }

  /** Estimated size of the queued messages. */
  get sizeBytes(): number {
    return this.#bytes;
  }

  /**
   * Enqueues a message and returns how many were dropped. A queue that overflows is dropped
   * entirely, because later messages are useless without the earlier ones.
   */
  add(message: Message): number {
    this.#messages.push(message);
    this.#bytes += sizeOf(message);
    const { count } = this;
    if (this.#bytes <= this.#bytesMax || count === 1) return 0;
    this.#messages = new Fifo();
    this.#bytes = 0;
    return count;
  }

  /** Dequeues the next batch, which is empty if nothing is queued. */
  takeBatch(): Message[] {
    const batch: Message[] = [];
    let bytes = 0;
    for (let next = this.#messages.peek(); next !== undefined; next = this.#messages.peek()) {
      const size = sizeOf(next);
      if (batch.length > 0 && bytes + size > batchBytesMax) break;
      this.#messages.shift();
      bytes += size;
      batch.push(next);
    }
    this.#bytes -= bytes;
    return batch;
  }
}

function sizeOf({ entries, context }: Message): number {
  return messageOverheadBytes + context.length + entriesSizeBytes(entries);
}
