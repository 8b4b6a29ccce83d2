/**
 * A priority queue of deadlines, used to find the next lease to expire. It is an intrusive binary
 * heap: each item stores its own position, so updating it on renewal takes a few swaps and no
 * search.
 */
import { Heap } from '@quorate/base';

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
  readonly #heap = new Heap<Item>(isDueBefore, setHeapIndex);

  /** The item with the earliest deadline. */
  get first(): Item | undefined {
    return this.#heap.first;
  }

  get size(): number {
    return this.#heap.size;
  }

  /** Visits the items that are due at `atMs`, in no order. The queue must not change meanwhile. */
  dueAt(atMs: number): Iterable<Item> {
    return this.#heap.leading(({ dueMs }) => dueMs <= atMs);
  }

  /** Inserts an item or updates its deadline, removing it from any other queue. */
  set(item: Item, dueMs: number): void {
    item.dueMs = dueMs;
    if (item.queue === this) {
      this.#heap.fix(item.heapIndex);
      return;
    }
    item.queue?.delete(item);
    item.queue = this;
    this.#heap.push(item);
  }

  /** Removes an item if it is in this queue. */
  delete(item: Item): void {
    if (item.queue !== this) return;
    item.queue = undefined;
    this.#heap.removeAt(item.heapIndex);
  }
}

function isDueBefore(a: Queued, b: Queued): boolean {
  return a.dueMs < b.dueMs;
}

function setHeapIndex(item: Queued, index: number): void {
  item.heapIndex = index;
}
