/**
 * A map that stays fast for keys of any length. V8 hashes strings longer than 16,383 characters by
 * length only, so all such keys of one length collide in a Map. This map looks them up in chunks.
 */
import { type Key, keyFromBytes, keyToBytes } from '../keys.ts';

/** Maximum length of a string that V8 hashes in full. */
const pieceLength = 16_383;

/** A map from keys to values. */
export class KeyMap<V> {
  readonly #short = new Map<Key, V>();
  /** Long keys, indexed by their first chunk and then by the remainder. */
  #long: Map<Key, KeyMap<V>> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: Key): V | undefined {
    if (key.length <= pieceLength) return this.#short.get(key);
    return this.#long?.get(key.slice(0, pieceLength))?.get(key.slice(pieceLength));
  }

  set(key: Key, value: V): void {
    const map = key.length <= pieceLength ? this.#short : this.#mapAfter(key.slice(0, pieceLength));
    const sizeBefore = map.size;
    map.set(key.length <= pieceLength ? key : key.slice(pieceLength), value);
    this.#size += map.size - sizeBefore;
  }

  /** Deletes a key and returns whether it existed. */
  delete(key: Key): boolean {
    const wasThere = key.length <= pieceLength ? this.#short.delete(key) : this.#deleteLong(key);
    if (wasThere) this.#size--;
    return wasThere;
  }

  /** Iterates over the entries in no particular order. It may omit those that are added in the meantime, so that it ends. */
  *[Symbol.iterator](): IterableIterator<[Key, V]> {
    let left = this.#short.size;
    for (const entry of this.#short) {
      if (left-- === 0) break;
      yield entry;
    }
    for (const [piece, map] of this.#long ?? []) for (const [rest, value] of map) yield [piece + rest, value];
  }

  #mapAfter(piece: Key): KeyMap<V> {
    this.#long ??= new Map();
    let map = this.#long.get(piece);
    if (map === undefined) {
      map = new KeyMap();
      // Copy the chunk, because a sliced string would keep the entire original key alive.
      this.#long.set(keyFromBytes(keyToBytes(piece)), map);
    }
    return map;
  }

  #deleteLong(key: Key): boolean {
    const piece = key.slice(0, pieceLength);
    const map = this.#long?.get(piece);
    if (map === undefined || !map.delete(key.slice(pieceLength))) return false;
    if (map.size === 0) this.#long!.delete(piece);
    return true;
  }
}
