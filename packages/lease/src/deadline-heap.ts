/**
 * A priority queue of deadlines, used to find the next lease to expire. It is an intrusive binary
 * heap: each item stores its own position, so updating it on renewal takes a few swaps and no
 * search.
 */

/** An item that can be in one queue at a time. The queue manages these fields. */
export interface Queued {
  /** Deadline in clock milliseconds. */
  dueMs: number;
  /** The queue that holds the item, if any. */
  queue: { delete(item: Queued): void } | undefined;
  /** Position of the item in its queue's heap. */
  heapIndex: number;
}

export class DeadlineHeap<Item extends Queued> {
  readonly #heap: Item[] = [];

  /** The item with the earliest deadline. */
  get first(): Item | undefined {
    return this.#heap[0];
  }

  /** Inserts an item or updates its deadline, removing it from any other queue. */
  set(item: Item, dueMs: number): void {
    if (item.queue !== this) {
      item.queue?.delete(item);
      item.queue = this;
      item.heapIndex = this.#heap.length;
      this.#heap.push(item);
    }
    item.dueMs = dueMs;
    this.#up(item.heapIndex);
    this.#down(item.heapIndex);
  }

  /** Removes an item if it is in this queue. */
  delete(item: Item): void {
    if (item.queue !== this) return;
    const at = item.heapIndex;
    const last = this.#heap.pop()!;
    item.queue = undefined;
    if (last === item) return;
    this.#heap[at] = last;
    last.heapIndex = at;
    this.#up(at);
    this.#down(at);
  }

  #up(from: number): void {
    const heap = this.#heap;
    const item = heap[from]!;
    let at = from;
    while (at > 0) {
      const above = (at - 1) >> 1;
      const parent = heap[above]!;
      if (parent.dueMs <= item.dueMs) break;
      heap[at] = parent;
      parent.heapIndex = at;
      at = above;
    }
    heap[at] = item;
    item.heapIndex = at;
  }

  #down(from: number): void {
    const heap = this.#heap;
    const item = heap[from]!;
    let at = from;
    for (;;) {
      let below = 2 * at + 1;
      if (below >= heap.length) break;
      if (below + 1 < heap.length && heap[below + 1]!.dueMs < heap[below]!.dueMs) below++;
      const child = heap[below]!;
      if (item.dueMs <= child.dueMs) break;
      heap[at] = child;
      child.heapIndex = at;
      at = below;
    }
    heap[at] = item;
    item.heapIndex = at;
  }
}
