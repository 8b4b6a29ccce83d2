/**
 * A map that can be iterated in key order. Keys inserted in ascending order, such as revision keys,
 * are appended to an array and found by binary search. A hash table would be rehashed several times
 * before each commit, which costs more than everything else here. Out-of-order keys go into a Map
 * that is merged in at the next ordered scan.
 */
import type { Key } from '@quorate/base';

/** Read access to entries in key order. Ranks are valid until the next change. */
export interface SortedEntries<V> {
  get(key: Key): V | undefined;
  /** Returns the number of keys before `key`, or of all keys if it is undefined. */
  rankOf(key: Key | undefined): number;
  keyAt(rank: number): Key;
  /** Visits all entries, in no particular order. */
  forEach(visit: (key: Key, value: V) => void): void;
}

/** A sorted map whose values must not be undefined. */
export class SortedMap<V> implements SortedEntries<V> {
  /** Keys in ascending order. */
  #keys: Key[] = [];
  /** The value of each key in #keys, or undefined if it was deleted. */
  #values: (V | undefined)[] = [];
  #deletedCount = 0;
  /** Keys that were inserted out of order and are not in #keys yet. */
  readonly #tail = new Map<Key, V>();

  get size(): number {
    return this.#keys.length - this.#deletedCount + this.#tail.size;
  }

  get(key: Key): V | undefined {
    const at = this.#find(key);
    return at < 0 ? this.#tail.get(key) : this.#values[at];
  }

  has(key: Key): boolean {
    return this.get(key) !== undefined;
  }

  set(key: Key, value: V): void {
    this.exchange(key, value);
  }

  /** Stores `value` and returns the previous value. */
  exchange(key: Key, value: V): V | undefined {
    const keys = this.#keys;
    if (keys.length === 0 || key > keys[keys.length - 1]!) {
      keys.push(key);
      this.#values.push(value);
      return undefined;
    }
    const at = this.#find(key);
    if (at < 0) {
      const former = this.#tail.get(key);
      this.#tail.set(key, value);
      return former;
    }
    const former = this.#values[at];
    this.#values[at] = value;
    if (former === undefined) this.#deletedCount--;
    return former;
  }

  /** Deletes a key and returns whether it existed. */
  delete(key: Key): boolean {
    const at = this.#find(key);
    if (at < 0) return this.#tail.delete(key);
    if (this.#values[at] === undefined) return false;
    this.#values[at] = undefined;
    this.#deletedCount++;
    return true;
  }

  /** Returns all keys in ascending order. The array is valid until the next change. */
  keys(): readonly Key[] {
    if (this.#tail.size > 0 || this.#deletedCount > 0) this.#tidy();
    return this.#keys;
  }

  rankOf(key: Key | undefined): number {
    const keys = this.keys();
    return key === undefined ? keys.length : lowerBound(keys, key);
  }

  keyAt(rank: number): Key {
    return this.keys()[rank]!;
  }

  /** Iterates over the live entries in no particular order. */
  *entries(): Generator<[Key, V], void, undefined> {
    const keys = this.#keys;
    const values = this.#values;
    for (let at = 0; at < keys.length; at++) {
      const value = values[at];
      if (value !== undefined) yield [keys[at]!, value];
    }
    yield* this.#tail;
  }

  /** Like {@link entries}, but without allocating a pair per row, for the commit path. */
  forEach(visit: (key: Key, value: V) => void): void {
    const keys = this.#keys;
    const values = this.#values;
    for (let at = 0; at < keys.length; at++) {
      const value = values[at];
      if (value !== undefined) visit(keys[at]!, value);
    }
    this.#tail.forEach((value, key) => {
      visit(key, value);
    });
  }

  clone(): SortedMap<V> {
    const copy = new SortedMap<V>();
    for (const key of this.keys()) copy.set(key, this.get(key)!);
    return copy;
  }

  /** Returns the index of `key` in #keys, or -1. */
  #find(key: Key): number {
    const keys = this.#keys;
    // Most reads are for committed rows, whose revisions sort before all staged ones.
    if (keys.length === 0 || key < keys[0]!) return -1;
    const at = lowerBound(keys, key);
    return keys[at] === key ? at : -1;
  }

  #tidy(): void {
    // The default sort compares code units, which is byte order for latin1 strings.
    const tail = [...this.#tail.keys()].sort();
    const keys: Key[] = [];
    const values: (V | undefined)[] = [];
    let t = 0;
    for (let at = 0; at < this.#keys.length; at++) {
      const key = this.#keys[at]!;
      for (; t < tail.length && tail[t]! < key; t++) {
        keys.push(tail[t]!);
        values.push(this.#tail.get(tail[t]!));
      }
      if (this.#values[at] === undefined) continue;
      keys.push(key);
      values.push(this.#values[at]);
    }
    this.#keys = keys;
    this.#values = values;
    this.#tail.clear();
    this.#deletedCount = 0;
  }
}

/**
 * Returns the index of the first key at or after `key`, or the length if there is none. It runs on
 * the read path of every request, so it avoids the callback of `binarySearch`.
 */
export function lowerBound(keys: readonly Key[], key: Key): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
