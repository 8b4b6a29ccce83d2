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
const promptBytesMax = 4 * 1024 * 1024;
/** Upper bound on a message's size, excluding its entries and context. */
const messageOverheadBytes = 64;

interface Line {
  readonly bytesMax: number;
  messages: Fifo<Message>;
  bytes: number;
}

export class WaitingMessages {
  readonly #prompt: Line = { bytesMax: promptBytesMax, messages: new Fifo(), bytes: 0 };
  readonly #appends: Line = { bytesMax: appendBytesMax, messages: new Fifo(), bytes: 0 };

  get count(): number {
    return this.#prompt.messages.length + this.#appends.messages.length;
  }

  /** Estimated size of the queued messages. */
  get sizeBytes(): number {
    return this.#prompt.bytes + this.#appends.bytes;
  }

  /**
   * Enqueues messages and returns how many were dropped. A queue that overflows is dropped
   * entirely, because later messages are useless without the earlier ones.
   */
  add(messages: readonly Message[]): number {
    let droppedCount = 0;
    for (const message of messages) {
      const line = mayHaveEntries(message) ? this.#appends : this.#prompt;
      line.messages.push(message);
      line.bytes += sizeOf(message);
      if (line.bytes > line.bytesMax && line.messages.length > 1) droppedCount += clear(line);
    }
    return droppedCount;
  }

  /** Dequeues the next batch, which is empty if nothing is queued. */
  takeBatch(): Message[] {
    const batch: Message[] = [];
    const bytes = move(this.#prompt, batch, 0);
    if (bytes < batchBytesMax) move(this.#appends, batch, bytes);
    return batch;
  }
}

function move(line: Line, batch: Message[], bytesBefore: number): number {
  let bytes = bytesBefore;
  for (let next = line.messages.peek(); next !== undefined; next = line.messages.peek()) {
    const size = sizeOf(next);
    if (batch.length > 0 && bytes + size > batchBytesMax) return batchBytesMax;
    line.messages.shift();
    line.bytes -= size;
    bytes += size;
    batch.push(next);
  }
  return bytes;
}

function clear(line: Line): number {
  const { length } = line.messages;
  line.messages = new Fifo();
  line.bytes = 0;
  return length;
}

function mayHaveEntries({ type }: Message): boolean {
  return type === MessageType.MSG_APP || type === MessageType.MSG_PROP;
}

function sizeOf({ entries, context }: Message): number {
  return messageOverheadBytes + context.length + entriesSizeBytes(entries);
}
