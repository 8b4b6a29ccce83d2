/**
 * Tracks which versions are the current value of their key, given all versions once in revision
 * order. It keeps one bit per version, and the index of the last version per key.
 */
import type { Key } from '@quorate/base';
import { KeyTable } from './key-table.ts';

export class LiveVersions {
  readonly #prefix: Key;
  /** Holds each index plus 1, because a KeyTable cannot store 0. */
  readonly #lastIndexes = new KeyTable();
  #live = new Uint8Array(1_024);
  #added = 0;
  #count = 0;

  /** Ignores keys without `prefix`. */
  constructor(prefix: Key) {
    this.#prefix = prefix;
  }

  /** Number of keys that exist. */
  get count(): number {
    return this.#count;
  }

  add(versions: readonly { readonly key: Key; readonly isDelete: boolean }[]): void {
    for (const { key, isDelete } of versions) {
      const index = this.#added++;
      if (!key.startsWith(this.#prefix)) continue;
      const before = this.#lastIndexes.set(key, index + 1);
      if (before !== undefined) this.#mark(before - 1, false);
      if (!isDelete) this.#mark(index, true);
    }
  }

  /** Whether the version added at this index is the current value of its key. */
  isLive(index: number): boolean {
    return ((this.#live[Math.floor(index / 8)] ?? 0) & (1 << (index % 8))) !== 0;
  }

  has(key: Key): boolean {
    const index = this.#lastIndexes.get(key);
    return index !== undefined && this.isLive(index - 1);
  }

  #mark(index: number, isLive: boolean): void {
    if (this.isLive(index) === isLive) return;
    this.#count += isLive ? 1 : -1;
    const at = Math.floor(index / 8);
    if (at >= this.#live.length) {
      const longer = new Uint8Array(2 * at);
      longer.set(this.#live);
      this.#live = longer;
    }
    this.#live[at]! ^= 1 << (index % 8);
  }
}
