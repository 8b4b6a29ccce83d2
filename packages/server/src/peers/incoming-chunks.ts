/**
 * Buffers incoming snapshot chunks with backpressure. Reading from the network pauses when the
 * buffer exceeds about one read, so a receiver with a slow disk slows the sender.
 */
import { Deferred } from '@quorate/base';
import type { SnapshotChunk } from '@quorate/proto';

/** Buffer size above which reading pauses. */
const waitingBytesMax = 256 * 1024;

/** The stream that delivers the chunks. */
export interface ChunkSource {
  pause(): void;
  resume(): void;
}

export class IncomingChunks {
  /** Snapshot bytes passed to the consumer so far. */
  bytes = 0;
  readonly #source: () => ChunkSource;
  #chunks: SnapshotChunk[] = [];
  #waitingBytes = 0;
  #isComplete = false;
  #failure: Error | undefined;
  #changed = new Deferred<void>();

  constructor(source: () => ChunkSource) {
    this.#source = source;
  }

  /** Buffers a received chunk. */
  take(chunk: SnapshotChunk): void {
    this.#chunks.push(chunk);
    this.#waitingBytes += chunk.data.length;
    if (this.#waitingBytes > waitingBytesMax) this.#source().pause();
    this.#changed.resolve();
  }

  /** Marks the stream as complete. */
  end(): void {
    this.#isComplete = true;
    this.#changed.resolve();
  }

  /** Marks the stream as failed. */
  fail(error: Error): void {
    this.#failure ??= error;
    this.#changed.resolve();
  }

  /** Returns the next chunk, or undefined after the last. Rejects if the stream failed. */
  async next(): Promise<SnapshotChunk | undefined> {
    while (this.#chunks.length === 0 && !this.#isComplete && this.#failure === undefined) {
      this.#changed = new Deferred();
      await this.#changed.promise;
    }
    const chunk = this.#chunks.shift();
    if (chunk === undefined) {
      if (this.#failure !== undefined) throw this.#failure;
      return undefined;
    }
    this.#waitingBytes -= chunk.data.length;
    if (this.#chunks.length === 0) this.#source().resume();
    return chunk;
  }

  /** Yields the data of the remaining chunks. */
  async *data(): AsyncGenerator<Buffer> {
    for (let chunk = await this.next(); chunk !== undefined; chunk = await this.next()) {
      this.bytes += chunk.data.length;
      yield chunk.data;
    }
  }
}
