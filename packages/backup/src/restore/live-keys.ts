/**
 * Counts the keys that exist, of a history that is read once from old to new. Of each key it keeps
 * eight bytes, two checksums of different polynomials: millions of keys must not need more memory
 * than their server has.
 */

import { crc32 } from 'node:zlib';
import type { Checksum } from '@quorate/server';

const slotsMin = 1024;
const live = 1;
const deleted = 2;

export class LiveKeys {
  readonly #checksum: Checksum;
  /** Two words a slot; the state beside them is 0 for a free one. */
  #words = new Uint32Array(2 * slotsMin);
  #states = new Uint8Array(slotsMin);
  #used = 0;
  #count = 0;

  constructor(checksum: Checksum) {
    this.#checksum = checksum;
  }

  /** Keys that were added and not deleted since. */
  get count(): number {
    return this.#count;
  }

  add(key: Buffer): void {
    this.#set(key, live);
  }

  delete(key: Buffer): void {
    this.#set(key, deleted);
  }

  #set(key: Buffer, state: number): void {
    if (2 * this.#used >= this.#states.length) this.#grow();
    const a = this.#checksum(key, 0) >>> 0;
    const b = crc32(key);
    const slot = this.#find(a, b);
    const before = this.#states[slot]!;
    if (before === 0) this.#used++;
    this.#count += Number(state === live) - Number(before === live);
    this.#put(slot, a, b, state);
  }

  /** The slot of these words, or a free one. */
  #find(a: number, b: number): number {
    const last = this.#states.length - 1;
    let slot = a & last;
    while (this.#states[slot] !== 0 && !(this.#words[2 * slot] === a && this.#words[2 * slot + 1] === b)) {
      slot = (slot + 1) & last;
    }
    return slot;
  }

  #put(slot: number, a: number, b: number, state: number): void {
    this.#words[2 * slot] = a;
    this.#words[2 * slot + 1] = b;
    this.#states[slot] = state;
  }

  #grow(): void {
    const words = this.#words;
    const states = this.#states;
    this.#words = new Uint32Array(2 * words.length);
    this.#states = new Uint8Array(2 * states.length);
    for (let i = 0; i < states.length; i++) {
      if (states[i] === 0) continue;
      const a = words[2 * i]!;
      const b = words[2 * i + 1]!;
      this.#put(this.#find(a, b), a, b, states[i]!);
    }
  }
}
