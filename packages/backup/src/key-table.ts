/**
 * Maps each key of a store of any size to a number, in about 30 bytes per key regardless of its
 * length. A key is identified by 96 bits of its SHA-1.
 */
import { hash } from 'node:crypto';
import type { Key } from '@quorate/base';

const slotsMin = 1_024;
const wordsPerKey = 3;
const free = 0;

export class KeyTable {
  #words = new Uint32Array(wordsPerKey * slotsMin);
  /** 0 marks a free slot. */
  #numbers = new Float64Array(slotsMin);
  #used = 0;

  /** Returns the previous number, or undefined for a new key. `number` must not be 0. */
  set(key: Key, number: number): number | undefined {
    if (4 * this.#used >= 3 * this.#numbers.length) this.#grow();
    const digest = digestOf(key);
    const slot = this.#find(digest[0]!, digest[1]!, digest[2]!);
    const before = this.#numbers[slot]!;
    this.#numbers[slot] = number;
    if (before !== free) return before;
    this.#used++;
    this.#words.set(digest, wordsPerKey * slot);
    return undefined;
  }

  get(key: Key): number | undefined {
    const digest = digestOf(key);
    const number = this.#numbers[this.#find(digest[0]!, digest[1]!, digest[2]!)]!;
    return number === free ? undefined : number;
  }

  /** Returns the slot that holds this digest, or else a free one. */
  #find(a: number, b: number, c: number): number {
    const last = this.#numbers.length - 1;
    for (let slot = a & last; ; slot = (slot + 1) & last) {
      const at = wordsPerKey * slot;
      if (this.#numbers[slot] === free) return slot;
      if (this.#words[at] === a && this.#words[at + 1] === b && this.#words[at + 2] === c) return slot;
    }
  }

  #grow(): void {
    const words = this.#words;
    const numbers = this.#numbers;
    this.#words = new Uint32Array(2 * words.length);
    this.#numbers = new Float64Array(2 * numbers.length);
    for (let i = 0; i < numbers.length; i++) {
      if (numbers[i] === free) continue;
      const at = wordsPerKey * i;
      const slot = this.#find(words[at]!, words[at + 1]!, words[at + 2]!);
      this.#words.set(words.subarray(at, at + wordsPerKey), wordsPerKey * slot);
      this.#numbers[slot] = numbers[i]!;
    }
  }
}

/** Hashes a value for a table: 48 bits of its SHA-1, plus 1 so that it is never 0. */
export function hashOf(value: Buffer): number {
  return hash('sha1', value, 'buffer').readUIntLE(0, 6) + 1;
}

function digestOf(key: Key): Uint32Array {
  const digest = hash('sha1', key, 'buffer');
  return Uint32Array.of(digest.readUInt32LE(0), digest.readUInt32LE(4), digest.readUInt32LE(8));
}
