/**
 * Flow control for one follower: limits unacknowledged appends by count and by bytes (Raft thesis
 * 10.2.1). A ring buffer holds the last index and size of each message. Acknowledgments are
 * cumulative: freeing an index drops every message that ends at or before it.
 */
import { invariant } from '@quorate/base';

/** The ring buffer starts small and grows, because most followers never fill their window. */
const initialSlots = 16;

export class Inflights {
  readonly #countMax: number;
  readonly #bytesMax: number;
  #indexes: number[] = new Array<number>(initialSlots).fill(0);
  #sizes: number[] = new Array<number>(initialSlots).fill(0);
  #start = 0;
  #count = 0;
  #bytes = 0;

  /** Allows `countMax` messages and `bytesMax` payload bytes (Infinity for no byte limit). */
  constructor(limits: { readonly countMax: number; readonly bytesMax: number }) {
    this.#countMax = limits.countMax;
    this.#bytesMax = limits.bytesMax;
  }

  /** Number of messages in flight. */
  get count(): number {
    return this.#count;
  }

  /** Payload bytes in flight. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the window is full. Only the last message added may exceed the byte limit. */
  get full(): boolean {
    return this.#count === this.#countMax || (this.#count > 0 && this.#bytes >= this.#bytesMax);
  }

  /** Records a sent message whose last entry is `index`. Indexes must increase. */
  add(index: number, bytes: number): void {
    invariant(!this.full, 'append beyond the in-flight window', { index, count: this.#count, bytes: this.#bytes });
    if (this.#count === this.#indexes.length) this.#grow();
    const slot = (this.#start + this.#count) % this.#indexes.length;
    this.#indexes[slot] = index;
    this.#sizes[slot] = bytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** Drops the messages that end at or before `index`. */
  freeTo(index: number): void {
    const slots = this.#indexes.length;
    while (this.#count > 0 && this.#indexes[this.#start]! <= index) {
      this.#bytes -= this.#sizes[this.#start]!;
      this.#start = (this.#start + 1) % slots;
      this.#count--;
    }
  }

  /** Clears all in-flight messages. */
  reset(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const slots = this.#indexes.length;
    const indexes = new Array<number>(slots * 2).fill(0);
    const sizes = new Array<number>(slots * 2).fill(0);
    for (let i = 0; i < this.#count; i++) {
      const slot = (this.#start + i) % slots;
      indexes[i] = this.#indexes[slot]!;
      sizes[i] = this.#sizes[slot]!;
    }
    this.#indexes = indexes;
    this.#sizes = sizes;
    this.#start = 0;
  }
}
