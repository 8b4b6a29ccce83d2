/**
 * A hash table for short-lived entries with numeric ids, such as streams and proposals. A Map is
 * three times slower and creates far more garbage: deletions leave holes that force periodic
 * rehashing, a long-lived Map allocates each new table in V8's old generation, and discarded tables
 * keep their entries alive until the next full collection.
 *
 * The table uses open addressing with linear probing and is at most half full. Deletion shifts
 * later entries back (Knuth 6.4, algorithm R), so there are no tombstones. Multiplicative hashing
 * keeps consecutive long-lived ids, such as 10,000 watches, from forming one long probe sequence.
 * Because it scatters entries, the table shrinks after a burst; otherwise cache misses would cost
 * 2.5% of a put.
 */

/** The table never shrinks below this many slots (8 KiB). */
const keptSlots = 1_024;
/** A table with more than this many slots per entry is halved. */
const sparse = 32;

/** A table entry. Its id must be a safe integer. */
export interface Numbered {
  readonly id: number;
}

export class IdTable<T extends Numbered> {
  /** Number of entries. */
  count = 0;
  private slots: (T | undefined)[] = new Array<T | undefined>(16).fill(undefined);
  private mask = 15;
  /** Number of low hash bits that are discarded. */
  private shift = 28;

  get(id: number): T | undefined {
    const { slots, mask } = this;
    for (let at = this.home(id); ; at = (at + 1) & mask) {
      const entry = slots[at];
      if (entry === undefined || entry.id === id) return entry;
    }
  }

  /** Adds an entry. Its id must not be in the table yet. */
  add(entry: T): void {
    const { length } = this.slots;
    if (this.count * 2 >= length) this.resize(length * 2);
    else if (length > keptSlots && this.count * sparse < length) this.resize(length / 2);
    this.count++;
    this.put(entry);
  }

  delete(id: number): void {
    const { slots, mask } = this;
    let hole = this.home(id);
    while (slots[hole]?.id !== id) {
      if (slots[hole] === undefined) return;
      hole = (hole + 1) & mask;
    }
    this.count--;
    for (let at = (hole + 1) & mask; ; at = (at + 1) & mask) {
      const entry = slots[at];
      if (entry === undefined) break;
      const home = this.home(entry.id);
      // Shift the entry back unless its home slot is cyclically after the hole.
      if (((at - home) & mask) < ((at - hole) & mask)) continue;
      slots[hole] = entry;
      hole = at;
    }
    slots[hole] = undefined;
  }

  /** Returns a copy of the entries, so the caller can delete while iterating. */
  all(): T[] {
    return this.slots.filter((entry) => entry !== undefined);
  }

  /** Returns the home slot of an id, using Fibonacci hashing (Knuth 6.4). */
  private home(id: number): number {
    return Math.imul(id, 0x9e37_79b1) >>> this.shift;
  }

  private put(entry: T): void {
    let at = this.home(entry.id);
    while (this.slots[at] !== undefined) at = (at + 1) & this.mask;
    this.slots[at] = entry;
  }

  private resize(length: number): void {
    const entries = this.all();
    // The old array would otherwise keep its entries alive until the next full collection.
    this.slots.fill(undefined);
    this.slots = new Array<T | undefined>(length).fill(undefined);
    this.mask = length - 1;
    this.shift = 32 - Math.log2(length);
    for (const entry of entries) this.put(entry);
  }
}
