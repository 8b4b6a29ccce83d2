/**
 * Gathers the output of a connection until the end of a turn and writes it at once. Small things
 * are copied into a chunk of memory; large ones are only referred to. A chunk whose bytes the
 * kernel took during the write, or TLS soon after it, is used again; one that is still being
 * written is left to the garbage collector.
 */
import type { Socket } from 'node:net';
import { isEncrypted } from '../tls/is-encrypted.ts';

const chunkBytes = 32 * 1024;
const pooledMax = 32;
/** Buffers from this size on are not copied. */
const referenceBytesMin = 4 * 1024;

/** Unused chunks, shared by the connections of a transport. */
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
  /** Where {@link reserve} found room. */
  chunk: Buffer = noChunk;
  /** Bytes gathered since the last flush. */
  sizeBytes = 0;
  private readonly pool: ChunkPool;
  /** Everything before what lies in `chunk` from `start` on. */
  private readonly pieces: Buffer[] = [];
  private start = 0;
  private at = 0;

  constructor(pool: ChunkPool) {
    this.pool = pool;
  }

  /**
   * Room for `count` bytes, much less than a chunk, in {@link chunk} from the returned offset on;
   * to be filled at once.
   */
  reserve(count: number): number {
    if (this.at + count > this.chunk.length) this.nextChunk();
    const at = this.at;
    this.at = at + count;
    this.sizeBytes += count;
    return at;
  }

  /** Appends `bytes`, which must not be changed afterwards. */
  append(bytes: Buffer): void {
    if (bytes.length < referenceBytesMin) {
      // reserve may exchange the chunk, so it comes first.
      const at = this.reserve(bytes.length);
      this.chunk.set(bytes, at);
      return;
    }
    this.seal();
    this.pieces.push(bytes);
    this.sizeBytes += bytes.length;
  }

  /** Writes everything to `socket`. */
  flush(socket: Socket): void {
    if (this.sizeBytes === 0) return;
    this.sizeBytes = 0;
    const { chunk, pieces } = this;
    // With TLS no write is done when it returns, so the socket is asked to say when.
    const onTaken = isEncrypted(socket) && chunk !== noChunk ? () => this.pool.give(chunk) : undefined;
    if (pieces.length === 0) {
      socket.write(chunk.subarray(0, this.at), onTaken);
    } else {
      this.seal();
      socket.cork();
      for (let i = 0; i < pieces.length; i++) socket.write(pieces[i]!, i === pieces.length - 1 ? onTaken : undefined);
      socket.uncork();
      pieces.length = 0;
    }
    // Nothing left to write means that the kernel has it all, so the memory is free again.
    if (onTaken === undefined && socket.writableLength === 0 && chunk !== noChunk) this.pool.give(chunk);
    this.chunk = noChunk;
    this.start = 0;
    this.at = 0;
  }

  /** Forgets everything. */
  clear(): void {
    this.pieces.length = 0;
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

const noChunk: Buffer = Buffer.alloc(0);
