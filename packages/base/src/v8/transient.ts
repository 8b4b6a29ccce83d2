/**
 * Long-lived collections of short-lived entries. When a Map or Set rehashes, as it does after a few
 * deletions, V8 links the discarded table to its successor. Once a table is in the old generation,
 * all later tables and their entries therefore survive until the next full collection, and V8
 * responds by enlarging the young generation. These classes cut that chain by moving their entries
 * to a new collection from time to time.
 */

/** The entries move after this many deletions, plus a number per entry that amortizes the copy. */
const deletionsMin = 32;
const deletionsPerEntry = 4;

/** A map in insertion order. */
export class TransientMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  has(key: Key): boolean {
    return this.#map.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  /** Deletes a key and returns whether it existed. */
  delete(key: Key): boolean {
    if (!this.#map.delete(key)) return false;
    if (++this.#deletions >= deletionsMin + deletionsPerEntry * this.#map.size) {
      this.#map = new Map(this.#map);
      this.#deletions = 0;
    }
    return true;
  }

  /** Iterates over the entries that exist at the start, except for those deleted before their turn. */
  *values(): Generator<Value, void> {
    for (const key of [...this.#map.keys()]) if (this.#map.has(key)) yield this.#map.get(key)!;
  }
}

/** A set in insertion order, which iterates like {@link TransientMap.values}. */
export class TransientSet<Item> {
  readonly #items = new TransientMap<Item, Item>();

  get size(): number {
    return this.#items.size;
  }

  has(item: Item): boolean {
    return this.#items.has(item);
  }

  add(item: Item): void {
    this.#items.set(item, item);
  }

  delete(item: Item): void {
    this.#items.delete(item);
  }

  [Symbol.iterator](): Generator<Item, void> {
    return this.#items.values();
  }
}
