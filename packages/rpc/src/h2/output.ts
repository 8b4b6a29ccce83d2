/**
 * Batches a connection's output into one write. Small buffers are copied into a pooled chunk, and
 * large ones are referenced. A chunk returns to the pool if the write completed synchronously or,
 * with TLS, when it completes. Otherwise, it is left to the garbage collector.
 */
import type { Socket } from 'node:net';
import { discard } from '@quorate/base/node';
import { isEncrypted } from '../tls/is-encrypted.ts';

const chunkBytes = 32 * 1024;
const pooledMax = 32;
/** Buffers of at least this size are referenced instead of copied. */
const referenceBytesMin = 4 * 1024;

/** A pool of free chunks, shared by the connections of a transport. */
export class ChunkPool {
  private readonly chunks: Buffer[] = [];

  take(): Buffer {
    return this.chunks.pop() ?? Buffer.allocUnsafeSlow(chunkBytes);
  }

  give(chunk: Buffer): void {
    if (this.chunks.length < pooledMax) this.chunks.push(chunk);
  }
}

export class Output {
  /** The chunk that the last {@link reserve} call allocated from. */
  chunk: Buffer = noChunk;
  /** Bytes buffered since the last flush. */
  sizeBytes = 0;
  private readonly pool: ChunkPool;
  /** Output that precedes offset `start` of the current chunk. */
  private readonly pieces: Buffer[] = [];
  /** Buffers to free once the next write has completed. */
  private spent: ArrayBufferLike[] | undefined = undefined;
  private start = 0;
  private at = 0;

  constructor(pool: ChunkPool) {
    this.pool = pool;
  }

  /**
   * Reserves `count` bytes in {@link chunk} and returns their offset. `count` must be well below
   * the chunk size, and the caller must fill the space immediately.
   */
  reserve(count: number): number {
    if (this.at + count > this.chunk.length) this.nextChunk();
    const at = this.at;
    this.at = at + count;
    this.sizeBytes += count;
    return at;
  }

  /** Appends `bytes`, which must not be modified afterward. */
  append(bytes: Buffer): void {
    if (bytes.length < referenceBytesMin) {
      // Call reserve first, because it may replace the chunk.
      const at = this.reserve(bytes.length);
      this.chunk.set(bytes, at);
      return;
    }
    this.seal();
    this.pieces.push(bytes);
    this.sizeBytes += bytes.length;
  }

  /**
   * Frees `buffer` once the socket has written everything that was appended so far. Otherwise, large
   * responses would trigger a full garbage collection after every few dozen megabytes.
   */
  discardAfterWrite(buffer: ArrayBufferLike): void {
    this.spent ??= [];
    this.spent.push(buffer);
  }

  /** Writes all buffered output to `socket`. */
  flush(socket: Socket): void {
    if (this.sizeBytes === 0) return;
    this.sizeBytes = 0;
    const { chunk, pieces } = this;
    // TLS writes never complete synchronously, so recycle the chunk in the write callback.
    const onTaken = isEncrypted(socket) && chunk !== noChunk ? () => this.pool.give(chunk) : undefined;
    const onWritten = this.spent === undefined ? onTaken : discarding(this.spent, onTaken);
    this.spent = undefined;
    if (pieces.length === 0) {
      socket.write(chunk.subarray(0, this.at), onWritten);
    } else {
      this.seal();
      socket.cork();
      for (let i = 0; i < pieces.length; i++) socket.write(pieces[i]!, i === pieces.length - 1 ? onWritten : undefined);
      socket.uncork();
      pieces.length = 0;
    }
    // If nothing is pending, the kernel has copied the data and the chunk can be reused.
    if (onTaken === undefined && socket.writableLength === 0 && chunk !== noChunk) this.pool.give(chunk);
    this.chunk = noChunk;
    this.start = 0;
    this.at = 0;
  }

  /** Discards all buffered output. */
  clear(): void {
    this.pieces.length = 0;
    this.spent = undefined;
    this.chunk = noChunk;
    this.start = 0;
    this.at = 0;
    this.sizeBytes = 0;
  }

  private seal(): void {
    if (this.at > this.start) this.pieces.push(this.chunk.subarray(this.start, this.at));
    this.start = this.at;
  }

  private nextChunk(): void {
    this.seal();
    this.chunk = this.pool.take();
    this.start = 0;
    this.at = 0;
  }
}

/** Returns a write callback that frees `buffers` and calls `next`. */
function discarding(
  buffers: readonly ArrayBufferLike[],
  next: (() => void) | undefined,
): (error?: Error | null) => void {
  return (error) => {
    // After an error, an earlier write may still be reading them.
    if (!error) for (const buffer of buffers) discard(new Uint8Array(buffer));
    next?.();
  };
}

const noChunk: Buffer = Buffer.alloc(0);
