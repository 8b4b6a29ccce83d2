/**
 * A FIFO queue stored in fixed-size blocks. Items are never moved, so growing to millions of items
 * causes no pause.
 */

const blockLength = 1024;

/** A queue of values other than undefined. */
export class Fifo<T> {
  /** The full blocks, oldest first. New items go into `#last`. */
  readonly #blocks: (T | undefined)[][] = [];
  #last: (T | undefined)[] = [];
  /** Index of the oldest item in the first block. */
  #head = 0;

  get length(): number {
    return this.#blocks.length * blockLength + this.#last.length - this.#head;
  }

  push(item: T): void {
    if (this.#last.length === blockLength) {
      this.#blocks.push(this.#last);
      this.#last = [];
    }
    this.#last.push(item);
  }

  /**
   * Appends many items. Before the JIT warms up, this is five times faster than individual pushes.
   */
  pushAll(items: { readonly length: number; subarray(start: number, end: number): ArrayLike<T> }): void {
    for (let start = 0; start < items.length; ) {
      if (this.#last.length === blockLength) {
        this.#blocks.push(this.#last);
        this.#last = [];
      }
      const end = Math.min(items.length, start + blockLength - this.#last.length);
      Reflect.apply(Array.prototype.push, this.#last, items.subarray(start, end));
      start = end;
    }
  }

  /** Returns the oldest item, or undefined if the queue is empty. */
  peek(): T | undefined {
    return (this.#blocks[0] ?? this.#last)[this.#head];
  }

  /** Returns the item at offset `count` from the front, or undefined if the queue is shorter. */
  at(count: number): T | undefined {
    const position = this.#head + count;
    const number = Math.floor(position / blockLength);
    const block = number === this.#blocks.length ? this.#last : this.#blocks[number];
    return block?.[position % blockLength];
  }

  /** Iterates from oldest to newest. The queue must not be modified during iteration. */
  *[Symbol.iterator](): IterableIterator<T> {
    for (let i = 0; i < this.length; i++) yield this.at(i)!;
  }

  /** Removes and returns the oldest item, or undefined if the queue is empty. */
  shift(): T | undefined {
    const block = this.#blocks[0] ?? this.#last;
    const item = block[this.#head];
    if (item === undefined) return undefined;
    block[this.#head++] = undefined;
    if (this.#head === blockLength) {
      this.#head = 0;
      if (this.#blocks.shift() === undefined) this.#last = [];
    }
    return item;
  }
}
