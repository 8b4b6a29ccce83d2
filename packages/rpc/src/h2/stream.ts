/**
 * The sending half of an HTTP/2 stream: its window, queued data and closing state. The
 * {@link Sender} schedules streams.
 *
 * Subclasses use `private` because each `#` field adds 25 ns per instance.
 */

/**
 * `send` returns false when more than this many bytes are queued. The stream drains at half of it.
 */
export const streamQueueBytesMax: number = 256 * 1024;

/** The state of one HTTP/2 stream. */
export abstract class Stream {
  /** The stream id, or 0 while a client call is queued. */
  id: number;
  /** The stream's send window, which SETTINGS can make negative (RFC 9113, 6.9.2). */
  sendWindow: number;
  /** Number of bytes in {@link queue}. */
  queuedBytes = 0;
  /** Number of bytes that have been sent from {@link queue}. */
  dequeuedBytes = 0;
  /** Data that is waiting for flow control or the socket. */
  queue: Buffer[] | undefined = undefined;
  /** Bytes already sent from the first buffer in the queue. */
  queueOffset = 0;
  /** The queued pieces after which nothing uses their ArrayBuffer. */
  disposable: Set<Buffer> | undefined = undefined;
  /** Header block that ends the stream once the queue is empty. */
  lastBlock: Buffer | undefined = undefined;
  /** Whether the stream is in the sender's round-robin queue. */
  isScheduled = false;
  /** Whether END_STREAM or RST_STREAM was sent. */
  localClosed = false;
  /** Whether END_STREAM or RST_STREAM was received. */
  remoteClosed = false;

  constructor(id: number, sendWindow: number) {
    this.id = id;
    this.sendWindow = sendWindow;
  }

  /** Called after queued data was sent. */
  abstract sendingProgressed(): void;
  /** Called after END_STREAM was sent. */
  abstract sendingEnded(): void;

  /** Discards the queued data and returns its size. */
  dropQueue(): number {
    const dropped = this.queuedBytes;
    this.queue = undefined;
    this.disposable = undefined;
    this.queueOffset = 0;
    this.queuedBytes = 0;
    this.lastBlock = undefined;
    return dropped;
  }
}
