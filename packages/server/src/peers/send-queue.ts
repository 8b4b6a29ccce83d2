/**
 * The outgoing Raft messages for one peer, in two queues: messages that may carry entries, and all
 * others, which have priority. Heartbeats, votes and responses therefore never wait behind a
 * replication backlog. Each queue preserves order, because Raft interprets a response to a later
 * append as the loss of an earlier one.
 *
 * Queued messages are not encoded, so they share memory with the log. They are sent in bounded
 * batches that take about a millisecond to encode and fit the receiver's size limit.
 */
import { Fifo } from '@quorate/base';
import { type Message, MessageType } from '@quorate/proto';
import { entriesSizeBytes } from '@quorate/raft';

/** Maximum batch size, unless a single message is larger. */
const batchBytesMax = 256 * 1024;
/**
 * Size limit of the append queue, far above Raft's in-flight limit. A single message may exceed it.
 */
const appendBytesMax = 64 * 1024 * 1024;
/** Size limit of the priority queue, enough for minutes of traffic. */
const priorityBytesMax = 4 * 1024 * 1024;
/** Upper bound on a message's size, excluding its entries and context. */
const messageOverheadBytes = 64;

interface Queue {
  readonly bytesMax: number;
  messages: Fifo<Message>;
  bytes: number;
}

export class SendQueue {
  readonly #priority: Queue = { bytesMax: priorityBytesMax, messages: new Fifo(), bytes: 0 };
  readonly #appends: Queue = { bytesMax: appendBytesMax, messages: new Fifo(), bytes: 0 };

  get count(): number {
    return this.#priority.messages.length + this.#appends.messages.length;
  }

  /** Estimated size of the queued messages. */
  get sizeBytes(): number {
    return this.#priority.bytes + this.#appends.bytes;
  }

  /**
   * Enqueues messages and returns how many were dropped. A queue that overflows is dropped
   * entirely, because later messages are useless without the earlier ones.
   */
  add(messages: readonly Message[]): number {
    let droppedCount = 0;
    for (const message of messages) {
      const queue = mayHaveEntries(message) ? this.#appends : this.#priority;
      queue.messages.push(message);
      queue.bytes += sizeOf(message);
      if (queue.bytes > queue.bytesMax && queue.messages.length > 1) droppedCount += clear(queue);
    }
    return droppedCount;
  }

  /** Dequeues the next batch, which is empty if nothing is queued. */
  takeBatch(): Message[] {
    const batch: Message[] = [];
    const bytes = move(this.#priority, batch, 0);
    if (bytes < batchBytesMax) move(this.#appends, batch, bytes);
    return batch;
  }
}

function move(queue: Queue, batch: Message[], bytesBefore: number): number {
  let bytes = bytesBefore;
  for (let next = queue.messages.peek(); next !== undefined; next = queue.messages.peek()) {
    const size = sizeOf(next);
    if (batch.length > 0 && bytes + size > batchBytesMax) return batchBytesMax;
    queue.messages.shift();
    queue.bytes -= size;
    bytes += size;
    batch.push(next);
  }
  return bytes;
}

function clear(queue: Queue): number {
  const { length } = queue.messages;
  queue.messages = new Fifo();
  queue.bytes = 0;
  return length;
}

function mayHaveEntries({ type }: Message): boolean {
  return type === MessageType.MSG_APP || type === MessageType.MSG_PROP;
}

function sizeOf({ entries, context }: Message): number {
  return messageOverheadBytes + context.length + entriesSizeBytes(entries);
}
