/**
 * A slab allocator for B+ tree nodes. A separate buffer per node would cost three garbage-collected
 * objects and as many memory accesses per lookup, while one block serves hundreds of nodes.
 */
import { invariant } from '@quorate/base';

/** Size of a node. */
const nodeBytes = 1536;
/**
 * Log2 of the nodes per block. A 384 KiB block is small enough to allocate without a noticeable
 * pause.
 */
const blockShift = 8;
const blockMask = (1 << blockShift) - 1;

/** Size of a buffer that adjacent loaded leaves share. It is small, because any of them retains all of it. */
const sharedBytes = 32 * 1024;

/** A block of memory, viewed as 32-bit words and as bytes. */
export interface NodeBlock {
  readonly words: Int32Array;
  readonly bytes: Buffer;
}

/** Allocates and frees slots of {@link nodeBytes} bytes. */
export class NodeMemory {
  static readonly nodeBytes: number = nodeBytes;
  readonly #blocks: NodeBlock[] = [];
  readonly #free: number[] = [];
  #taken = 0;
  #shared = Buffer.alloc(0);
  #sharedEnd = 0;

  /** Number of allocated slots. */
  get inUse(): number {
    return this.#taken - this.#free.length;
  }

  /** Allocates an uninitialized slot. */
  take(): number {
    const free = this.#free.pop();
    if (free !== undefined) return free;
    if ((this.#taken & blockMask) === 0) {
      const memory = new ArrayBuffer(nodeBytes << blockShift);
      this.#blocks.push({ words: new Int32Array(memory), bytes: Buffer.from(memory) });
    }
    return this.#taken++;
  }

  /** Allocates bytes that the garbage collector frees. Millions of keys load faster than with a buffer per node. */
  takeBytes(sizeBytes: number): { readonly bytes: Buffer; readonly at: number } {
    if (this.#sharedEnd + sizeBytes > this.#shared.length) {
      this.#shared = Buffer.allocUnsafeSlow(Math.max(sharedBytes, sizeBytes));
      this.#sharedEnd = 0;
    }
    this.#sharedEnd += sizeBytes;
    return { bytes: this.#shared, at: this.#sharedEnd - sizeBytes };
  }

  /** Frees a slot. */
  release(slotId: number): void {
    invariant(slotId < this.#taken, 'freed node memory that was never allocated', { piece: slotId });
    this.#free.push(slotId);
  }

  blockOf(slotId: number): NodeBlock {
    return this.#blocks[slotId >>> blockShift]!;
  }

  /** Returns the byte offset of a slot in its block. */
  startOf(slotId: number): number {
    return (slotId & blockMask) * nodeBytes;
  }
}
