/** Splits the messages that exceed the request limit, and reassembles them. See docs/internals/pubsub.md. */
import type { Clock, Timer } from '@quorate/base';
import type { Splitter } from '../pubsub/publisher.ts';
import { encodeMessage } from './codec.ts';

/** The bytes of an encoded message from `offset` on. */
export interface Fragment {
  /** Distinguishes the messages of one sender. */
  readonly messageId: number;
  readonly messageBytes: number;
  readonly offset: number;
  readonly bytes: Buffer;
}

interface PartialMessage {
  readonly messageId: number;
  readonly chunks: Buffer[];
  readonly expiry: Timer;
  receivedBytes: number;
}

const mebibyte = 1024 * 1024;
/** Covers a response to `fetchSockets` with 10,000 handshakes of 6 kB. */
const messageBytesMax = 64 * mebibyte;
export const fragmentBytesMax: number = mebibyte;
const fragmentBytesMin = 1024;
const reassemblyBytesMax = 512 * mebibyte;
/** A sender gives up after 15 s. The rest allows for an outage of the receiver. */
const reassemblyTimeoutMs = 60_000;

/** Returns the error for a message that was rejected as too large, and could not be split. */
export function tooLargeError(sizeBytes: number, cause: unknown): unknown {
  if (sizeBytes <= messageBytesMax) return cause;
  const limit = `${messageBytesMax / mebibyte} MiB`;
  return new RangeError(`a message of ${sizeBytes} bytes exceeds the Socket.IO adapter's limit of ${limit}`, { cause });
}

export class MessageSplitter implements Splitter {
  readonly #messageId: number;
  readonly #message: Buffer;
  readonly #carrier: object;
  /** The current payload covers [offset, offset + length), which is the whole message at first. */
  #offset = 0;
  #length: number;

  /** Each fragment is encoded as a field of `carrier`. */
  constructor(messageId: number, message: Buffer, carrier: object) {
    this.#messageId = messageId;
    this.#message = message;
    this.#carrier = carrier;
    this.#length = message.length;
  }

  shrink(): Buffer | undefined {
    if (this.#message.length > messageBytesMax || this.#length <= fragmentBytesMin) return undefined;
    this.#length = Math.max(fragmentBytesMin, Math.min(fragmentBytesMax, Math.ceil(this.#length / 2)));
    return this.#encode();
  }

  next(): Buffer | undefined {
    this.#offset += this.#length;
    return this.#offset < this.#message.length ? this.#encode() : undefined;
  }

  #encode(): Buffer {
    const offset = this.#offset;
    const bytes = this.#message.subarray(offset, offset + this.#length);
    const fragment: Fragment = { messageId: this.#messageId, messageBytes: this.#message.length, offset, bytes };
    return encodeMessage({ ...this.#carrier, fragment });
  }
}

export class Reassembler {
  readonly #clock: Clock;
  readonly #onMissed: () => void;
  /** A sender writes one message at a time. */
  readonly #bySender = new Map<string, PartialMessage>();

  /** `onMissed` is called for each message that was sent to its end, but cannot be reassembled. */
  constructor(clock: Clock, onMissed: () => void) {
    this.#clock = clock;
    this.#onMissed = onMissed;
  }

  /** Returns the message if the fragment completes it. Takes ownership of the fragment's bytes. */
  add(sender: string, { messageId, messageBytes, offset, bytes }: Fragment): Buffer | undefined {
    if (offset === 0) this.#begin(sender, messageId);
    if (this.#heldBytes() + bytes.length > reassemblyBytesMax) this.#drop(sender);
    const partial = this.#bySender.get(sender);
    const isLast = offset + bytes.length === messageBytes;
    if (partial?.messageId !== messageId || partial.receivedBytes !== offset) {
      if (isLast) this.#onMissed();
      return undefined;
    }
    partial.chunks.push(bytes);
    partial.receivedBytes += bytes.length;
    if (!isLast) return undefined;
    this.#drop(sender);
    return Buffer.concat(partial.chunks);
  }

  clear(): void {
    for (const sender of this.#bySender.keys()) this.#drop(sender);
  }

  #begin(sender: string, messageId: number): void {
    this.#drop(sender);
    const expiry = this.#clock.after(reassemblyTimeoutMs, () => this.#drop(sender));
    this.#bySender.set(sender, { messageId, chunks: [], expiry, receivedBytes: 0 });
  }

  #heldBytes(): number {
    return [...this.#bySender.values()].reduce((sum, { receivedBytes }) => sum + receivedBytes, 0);
  }

  #drop(sender: string): void {
    this.#bySender.get(sender)?.expiry.cancel();
    this.#bySender.delete(sender);
  }
}
