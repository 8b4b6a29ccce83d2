/**
 * An incremental merge sort over indexes. Each step does a bounded amount of work, so a response
 * with a million rows can be sorted without delaying heartbeats.
 */

/** Length of the initial runs. Up to this size, the built-in sort is fastest. */
const runLength = 1_024;

export class SlicedSort {
  readonly #compare: (a: number, b: number) => number;
  #from: Uint32Array;
  #to: Uint32Array;
  /** Length of the sorted runs, or 0 until the initial runs are built. */
  #width = 0;
  /** Current output position while building or merging runs. */
  #at = 0;
  /** Cursors into the two runs being merged, and the start of the second run. */
  #left = 0;
  #right = 0;
  #middle = 0;

  /**
   * Sorts the indexes from 0 to `length` - 1. `compare` works as in Array.prototype.sort, but must
   * never return 0 for different indexes.
   */
  constructor(length: number, compare: (a: number, b: number) => number) {
    this.#compare = compare;
    // Initialized one run at a time, because filling a million elements blocks the event loop for
    // 35 ms.
    this.#from = new Uint32Array(length);
    this.#to = new Uint32Array(length > runLength ? length : 0);
  }

  /** Moves about `count` elements. Returns true once the sort is complete. */
  step(count: number = Number.POSITIVE_INFINITY): boolean {
    let left = count;
    while (left > 0 && !this.#isDone) left -= this.#width === 0 ? this.#makeRun() : this.#merge(left);
    return this.#isDone;
  }

  /** The sorted indexes. Valid once {@link step} has returned true. */
  get order(): Uint32Array {
    return this.#from;
  }

  get #isDone(): boolean {
    return this.#width >= this.#from.length;
  }

  #makeRun(): number {
    const end = Math.min(this.#at + runLength, this.#from.length);
    const made = end - this.#at;
    for (let i = this.#at; i < end; i++) this.#from[i] = i;
    this.#from.subarray(this.#at, end).sort(this.#compare);
    this.#at = end;
    if (end === this.#from.length) this.#beginRound(runLength);
    return made;
  }

  /** Continues merging for at most `count` elements. */
  #merge(count: number): number {
    const from = this.#from;
    const to = this.#to;
    const middle = Math.min(this.#middle, from.length);
    const end = Math.min(this.#middle + this.#width, from.length);
    let moved = 0;
    while (moved < count && this.#at < end) {
      const takesLeft =
        this.#left < middle && (this.#right >= end || this.#compare(from[this.#left]!, from[this.#right]!) <= 0);
      to[this.#at++] = takesLeft ? from[this.#left++]! : from[this.#right++]!;
      moved++;
    }
    if (this.#at === from.length) {
      this.#from = to;
      this.#to = from;
      this.#beginRound(this.#width * 2);
    } else if (this.#at === end) {
      this.#beginPair();
    }
    return moved;
  }

  #beginRound(width: number): void {
    this.#width = width;
    this.#at = 0;
    this.#beginPair();
  }

  #beginPair(): void {
    this.#left = this.#at;
    this.#right = this.#at + this.#width;
    this.#middle = this.#right;
  }
}
