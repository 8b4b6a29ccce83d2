/** A growing set of keys that can be listed by range. It sorts only when it is listed. */
import { binarySearch, type Key, keyFromBytes } from '@quorate/base';
import { zeroKey } from '../common/bytes.ts';
import type { KeySpan } from '../kv/key-span.ts';

/** Up to this many new keys, moving the array's tail for each is cheaper than sorting it again. */
const insertionsMax = 256;

export class SortedKeys {
  #sorted: Key[] = [];
  #added: Key[] = [];

  /** Adds a key that is not in the set. */
  add(key: Key): void {
    this.#added.push(key);
  }

  /** Yields the keys of a span in order. No key may be added during the iteration. */
  *within({ key, rangeEnd }: KeySpan, reverse: boolean): Generator<Key, void, undefined> {
    this.#mergeAdded();
    const lo = this.#rankOf(keyFromBytes(key));
    const hi = rangeEnd.equals(zeroKey) ? this.#sorted.length : this.#rankOf(keyFromBytes(rangeEnd));
    for (let i = 0; i < hi - lo; i++) yield this.#sorted[reverse ? hi - 1 - i : lo + i]!;
  }

  #mergeAdded(): void {
    if (this.#added.length > insertionsMax) this.#sorted = this.#sorted.concat(this.#added).sort();
    else for (const key of this.#added) this.#sorted.splice(this.#rankOf(key), 0, key);
    this.#added = [];
  }

  #rankOf(key: Key): number {
    return binarySearch(0, this.#sorted.length, (i) => this.#sorted[i]! >= key);
  }
}
