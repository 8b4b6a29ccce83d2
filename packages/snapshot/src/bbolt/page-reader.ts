/**
 * Reads pages through an LRU cache of larger chunks, since pages that are adjacent in the tree are
 * usually adjacent in the file. Evicted buffers are reused, because allocating fresh memory for a
 * whole file costs more than reading it.
 */
import type { DiskFile } from '@quorate/base';

const chunkBytesMin = 64 * 1024;
/** Number of chunks to read ahead during sequential access. */
const aheadChunks = 16;
const chunksMax = 128;

/** The result of one read at offset `start`. */
interface Block {
  readonly start: number;
  /** The bytes read. At the end of the file, this may be shorter than `memory`. */
  readonly bytes: Buffer;
  readonly memory: Buffer;
  /** Number of this block's chunks that are still cached. */
  chunks: number;
}

export class PageReader {
  readonly #file: DiskFile;
  readonly #pageBytes: number;
  readonly #chunkBytes: number;
  /** Maps each cached chunk number to its block, least recently used first. */
  readonly #chunks = new Map<number, Block>();
  /** The chunk that follows the previous read. */
  #next = 0;
  /** Buffer of the last fully evicted read-ahead block, for reuse. */
  #unused: Buffer | undefined;

  constructor(file: DiskFile, pageBytes: number) {
    this.#file = file;
    this.#pageBytes = pageBytes;
    this.#chunkBytes = Math.max(chunkBytesMin, pageBytes);
  }

  /**
   * Reads `count` pages starting at `page`, which must all be in the file. Later reads may
   * overwrite the result.
   */
  async read(page: number, count: number): Promise<Buffer> {
    const start = page * this.#pageBytes;
    const sizeBytes = count * this.#pageBytes;
    const block = await this.#blockOf(Math.floor(start / this.#chunkBytes));
    const offset = start - block.start;
    if (offset + sizeBytes > block.bytes.length) return this.#file.read(start, sizeBytes);
    return block.bytes.subarray(offset, offset + sizeBytes);
  }

  async #blockOf(chunk: number): Promise<Block> {
    const kept = this.#chunks.get(chunk);
    if (kept !== undefined) {
      this.#chunks.delete(chunk);
      this.#chunks.set(chunk, kept);
      return kept;
    }
    const count = chunk === this.#next ? aheadChunks : 1;
    const start = chunk * this.#chunkBytes;
    const length = count * this.#chunkBytes;
    const memory = this.#memoryFor(length);
    const block: Block = { start, bytes: await this.#file.read(start, length, memory), memory, chunks: 0 };
    for (let i = 0; i < count; i++) this.#keep(chunk + i, block);
    this.#next = chunk + count;
    while (this.#chunks.size > chunksMax) this.#drop(this.#chunks.keys().next().value!);
    return block;
  }

  #memoryFor(length: number): Buffer {
    const unused = this.#unused;
    if (unused?.length !== length) return Buffer.allocUnsafeSlow(length);
    this.#unused = undefined;
    return unused;
  }

  #keep(chunk: number, block: Block): void {
    this.#drop(chunk);
    this.#chunks.set(chunk, block);
    block.chunks++;
  }

  #drop(chunk: number): void {
    const block = this.#chunks.get(chunk);
    if (block === undefined) return;
    this.#chunks.delete(chunk);
    block.chunks--;
    if (block.chunks === 0 && block.memory.length > this.#chunkBytes) this.#unused = block.memory;
  }
}
