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
  #words = new Int32Array(wordsPerKey * slotsMin);
  /** 0 marks a free slot. */
  #numbers = new Float64Array(slotsMin);
  #used = 0;

  /** Returns the previous number, or undefined for a new key. `number` must not be 0. */
  set(key: Key, number: number): number | undefined {
    if (4 * this.#used >= 3 * this.#numbers.length) this.#grow();
    const [a, b, c] = digestOf(key);
    const slot = this.#find(a, b, c);
    const before = this.#numbers[slot]!;
    this.#fill(slot, a, b, c, number);
    if (before !== free) return before;
    this.#used++;
    return undefined;
  }

  get(key: Key): number | undefined {
    const number = this.#numbers[this.#find(...digestOf(key))]!;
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

  #fill(slot: number, a: number, b: number, c: number, number: number): void {
    const at = wordsPerKey * slot;
    this.#words[at] = a;
    this.#words[at + 1] = b;
    this.#words[at + 2] = c;
    this.#numbers[slot] = number;
  }

  #grow(): void {
    const words = this.#words;
    const numbers = this.#numbers;
    this.#words = new Int32Array(2 * words.length);
    this.#numbers = new Float64Array(2 * numbers.length);
    for (let i = 0; i < numbers.length; i++) {
      if (numbers[i] === free) continue;
      const a = words[wordsPerKey * i]!;
      const b = words[wordsPerKey * i + 1]!;
      const c = words[wordsPerKey * i + 2]!;
      this.#fill(this.#find(a, b, c), a, b, c, numbers[i]!);
    }
  }
}

/** Hashes a value for a table: 48 bits of its SHA-1, plus 1 so that it is never 0. */
export function hashOf(value: Buffer): number {
  return hash('sha1', value, 'buffer').readUIntLE(0, 6) + 1;
}

function digestOf(key: Key): [number, number, number] {
  // Allocating a Buffer for the digest would cost more than computing it.
  const digest = hash('sha1', key, 'binary');
  return [wordAt(digest, 0), wordAt(digest, 4), wordAt(digest, 8)];
}

function wordAt(bytes: string, at: number): number {
  const low = bytes.charCodeAt(at) | (bytes.charCodeAt(at + 1) << 8);
  return low | (bytes.charCodeAt(at + 2) << 16) | (bytes.charCodeAt(at + 3) << 24);
}
