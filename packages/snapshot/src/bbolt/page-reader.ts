/**
 * Reads pages through an LRU cache of larger chunks, since pages that are adjacent in the tree are
 * usually adjacent in the file. Evicted buffers are reused, because allocating fresh memory for a
 * whole file costs more than reading it.
 */
import type { DiskFile } from '@quorate/base';

const pieceBytesMin = 64 * 1024;
/** Number of chunks to read ahead during sequential access. */
const aheadPieces = 16;
const piecesMax = 128;

/** The result of one read at offset `start`. */
interface Block {
  readonly start: number;
  /** The bytes read. At the end of the file, this may be shorter than `memory`. */
  readonly bytes: Buffer;
  readonly memory: Buffer;
  /** Number of this block's chunks that are still cached. */
  pieces: number;
}

export class PageReader {
  readonly #file: DiskFile;
  readonly #pageBytes: number;
  readonly #pieceBytes: number;
  /** Maps each cached chunk number to its block, least recently used first. */
  readonly #pieces = new Map<number, Block>();
  /** The chunk that follows the previous read. */
  #next = 0;
  /** Buffer of the last fully evicted read-ahead block, for reuse. */
  #unused: Buffer | undefined;

  constructor(file: DiskFile, pageBytes: number) {
    this.#file = file;
    this.#pageBytes = pageBytes;
    this.#pieceBytes = Math.max(pieceBytesMin, pageBytes);
  }

  /**
   * Reads `count` pages starting at `page`, which must all be in the file. Later reads may
   * overwrite the result.
   */
  async read(page: number, count: number): Promise<Buffer> {
    const start = page * this.#pageBytes;
    const sizeBytes = count * this.#pageBytes;
    const block = await this.#blockOf(Math.floor(start / this.#pieceBytes));
    const offset = start - block.start;
    if (offset + sizeBytes > block.bytes.length) return this.#file.read(start, sizeBytes);
    return block.bytes.subarray(offset, offset + sizeBytes);
  }

  async #blockOf(piece: number): Promise<Block> {
    const kept = this.#pieces.get(piece);
    if (kept !== undefined) {
      this.#pieces.delete(piece);
      this.#pieces.set(piece, kept);
      return kept;
    }
    const count = piece === this.#next ? aheadPieces : 1;
    const start = piece * this.#pieceBytes;
    const length = count * this.#pieceBytes;
    const memory = this.#memoryFor(length);
    const block: Block = { start, bytes: await this.#file.read(start, length, memory), memory, pieces: 0 };
    for (let i = 0; i < count; i++) this.#keep(piece + i, block);
    this.#next = piece + count;
    while (this.#pieces.size > piecesMax) this.#drop(this.#pieces.keys().next().value!);
    return block;
  }

  #memoryFor(length: number): Buffer {
    const unused = this.#unused;
    if (unused?.length !== length) return Buffer.allocUnsafeSlow(length);
    this.#unused = undefined;
    return unused;
  }

  #keep(piece: number, block: Block): void {
    this.#drop(piece);
    this.#pieces.set(piece, block);
    block.pieces++;
  }

  #drop(piece: number): void {
    const block = this.#pieces.get(piece);
    if (block === undefined) return;
    this.#pieces.delete(piece);
    block.pieces--;
    if (block.pieces === 0 && block.memory.length > this.#pieceBytes) this.#unused = block.memory;
  }
}
