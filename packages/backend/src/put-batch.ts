/** Reads a batch of puts like a sorted map, without materializing its keys or values. */
import { binarySearch, type Key } from '@quorate/base';
import type { ManyPuts } from './backend.ts';
import type { SortedEntries } from './sorted-map.ts';

/** A nonempty batch of puts. */
export class PutBatch implements SortedEntries<Buffer> {
  readonly #puts: ManyPuts;
  readonly #firstKey: Key;
  readonly #lastKey: Key;

  constructor(puts: ManyPuts) {
    this.#puts = puts;
    this.#firstKey = puts.keyAt(0);
    this.#lastKey = puts.keyAt(puts.count - 1);
  }

  get(key: Key): Buffer | undefined {
    if (key < this.#firstKey || key > this.#lastKey) return undefined;
    const at = this.rankOf(key);
    return this.keyAt(at) === key ? this.#puts.valueAt(at) : undefined;
  }

  rankOf(key: Key | undefined): number {
    const { count } = this.#puts;
    return key === undefined ? count : binarySearch(0, count, (at) => this.keyAt(at) >= key);
  }

  keyAt(rank: number): Key {
    return this.#puts.keyAt(rank);
  }

  forEach(visit: (key: Key, value: Buffer) => void): void {
    const puts = this.#puts;
    for (let at = 0; at < puts.count; at++) visit(puts.keyAt(at), puts.valueAt(at));
  }
}
