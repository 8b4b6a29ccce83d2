/**
 * Which of many versions, seen once in the order of their revisions, are the last ones of their
 * keys: one bit for each version, and the place of its last one for each key.
 */
import type { Key } from '@quorate/base';
import { KeyTable } from './key-table.ts';
import type { Version } from './version.ts';

export class LiveVersions {
  readonly #prefix: Key;
  /** Places count from 1 here. */
  readonly #lastPlaces = new KeyTable();
  #live = new Uint8Array(1_024);
  #seen = 0;
  #count = 0;

  /** Keys that do not begin with `prefix` do not count. */
  constructor(prefix: Key) {
    this.#prefix = prefix;
  }

  /** Keys that exist. */
  get count(): number {
    return this.#count;
  }

  add(versions: readonly Version[]): void {
    for (const { key, isDelete } of versions) {
      const place = this.#seen++;
      if (!key.startsWith(this.#prefix)) continue;
      const before = this.#lastPlaces.set(key, place + 1);
      if (before !== undefined) this.#mark(before - 1, false);
      if (!isDelete) this.#mark(place, true);
    }
  }

  /** Whether the version that was seen at this place is the value of its key. */
  isLive(place: number): boolean {
    return ((this.#live[Math.floor(place / 8)] ?? 0) & (1 << (place % 8))) !== 0;
  }

  has(key: Key): boolean {
    const place = this.#lastPlaces.get(key);
    return place !== undefined && this.isLive(place - 1);
  }

  #mark(place: number, isLive: boolean): void {
    if (this.isLive(place) === isLive) return;
    this.#count += isLive ? 1 : -1;
    const at = Math.floor(place / 8);
    if (at >= this.#live.length) {
      const longer = new Uint8Array(2 * at);
      longer.set(this.#live);
      this.#live = longer;
    }
    this.#live[at]! ^= 1 << (place % 8);
  }
}
