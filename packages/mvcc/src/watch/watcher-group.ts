/**
 * Finds the watchers of a changed key, using a map for single keys and an interval tree for ranges.
 * Watchers of the same key or range are grouped, so a thousand watchers of one prefix are a single
 * interval.
 */
import { type Key, KeyMap } from '@quorate/base';
import { IntervalTree } from '../index/interval-tree.ts';

/** The key or range that a watcher watches. */
export interface Watching {
  readonly key: Key;
  /** Exclusive range end, `unbounded` for no upper bound, or undefined for a single key. */
  readonly end: Key | undefined;
}

/** A set of watchers, indexed by the keys they watch. */
export class WatcherGroup<W extends Watching> {
  readonly #keys = new KeyMap<Set<W>>();
  readonly #ranges = new IntervalTree<Set<W>>();
  readonly #all = new Set<W>();

  get size(): number {
    return this.#all.size;
  }

  /** Iterates over the watchers in insertion order. The group may change during iteration. */
  [Symbol.iterator](): IterableIterator<W> {
    return this.#all.values();
  }

  add(watcher: W): void {
    const { key, end } = watcher;
    this.#all.add(watcher);
    const together = end === undefined ? this.#keys.get(key) : this.#ranges.get(key, end);
    if (together !== undefined) together.add(watcher);
    else if (end === undefined) this.#keys.set(key, new Set([watcher]));
    else this.#ranges.add(key, end, new Set([watcher]));
  }

  remove(watcher: W): void {
    if (!this.#all.delete(watcher)) return;
    const { key, end } = watcher;
    const together = end === undefined ? this.#keys.get(key) : this.#ranges.get(key, end);
    together?.delete(watcher);
    if (together?.size !== 0) return;
    if (end === undefined) this.#keys.delete(key);
    else this.#ranges.remove(key, end);
  }

  /** Calls `visit` for each watcher of `key`. `visit` must not modify the group. */
  match(key: Key, visit: (watcher: W) => void): void {
    const exact = this.#keys.get(key);
    if (exact !== undefined) for (const watcher of exact) visit(watcher);
    this.#ranges.stab(key, (together) => {
      for (const watcher of together) visit(watcher);
    });
  }
}
