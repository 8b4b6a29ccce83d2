/** A binary min-heap that can also update and remove items by position. */

export class Heap<Item> {
  readonly #items: Item[] = [];
  readonly #isBefore: (a: Item, b: Item) => boolean;
  readonly #onMove: ((item: Item, index: number) => void) | undefined;

  /** `onMove` reports each item's current position, for {@link fix} and {@link removeAt}. */
  constructor(isBefore: (a: Item, b: Item) => boolean, onMove?: (item: Item, index: number) => void) {
    this.#isBefore = isBefore;
    this.#onMove = onMove;
  }

  get size(): number {
    return this.#items.length;
  }

  /** The smallest item, which is at position 0. */
  get first(): Item | undefined {
    return this.#items[0];
  }

  /** Visits the items that pass `test`, in no order. It must hold for every item that is before one that passes. */
  *leading(test: (item: Item) => boolean): Generator<Item, void, undefined> {
    const pending = [0];
    for (let index = pending.pop(); index !== undefined; index = pending.pop()) {
      if (index >= this.#items.length || !test(this.#items[index]!)) continue;
      yield this.#items[index]!;
      pending.push(2 * index + 1, 2 * index + 2);
    }
  }

  push(item: Item): void {
    this.#items.push(item);
    this.fix(this.#items.length - 1);
  }

  /** Removes and returns the smallest item. */
  pop(): Item | undefined {
    const { first } = this;
    if (this.#items.length > 0) this.removeAt(0);
    return first;
  }

  removeAt(index: number): void {
    const last = this.#items.pop()!;
    if (index === this.#items.length) return;
    this.#items[index] = last;
    this.fix(index);
  }

  /** Restores the heap order after the sort key of the item at `index` has changed. */
  fix(index: number): void {
    const item = this.#items[index]!;
    const raised = this.#siftUp(item, index);
    this.#put(item, raised < index ? raised : this.#siftDown(item, index));
  }

  /** Moves larger ancestors down, and returns the position that they free for `item`. */
  #siftUp(item: Item, from: number): number {
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      if (!this.#isBefore(item, this.#items[parent]!)) break;
      this.#put(this.#items[parent]!, at);
      at = parent;
    }
    return at;
  }

  /** Moves smaller descendants up, and returns the position that they free for `item`. */
  #siftDown(item: Item, from: number): number {
    const items = this.#items;
    let at = from;
    for (let child = 2 * at + 1; child < items.length; child = 2 * at + 1) {
      if (child + 1 < items.length && this.#isBefore(items[child + 1]!, items[child]!)) child++;
      if (!this.#isBefore(items[child]!, item)) break;
      this.#put(items[child]!, at);
      at = child;
    }
    return at;
  }

  #put(item: Item, index: number): void {
    this.#items[index] = item;
    this.#onMove?.(item, index);
  }
}
