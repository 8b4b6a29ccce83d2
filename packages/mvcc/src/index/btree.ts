/**
 * The B+ tree of the key index, with lookup, insertion, deletion and range counting.
 *
 * A value's sign marks its key as live (>= 0) or deleted (< 0). Each node tracks the number of live
 * keys below it and the highest stamp (revision) of any change there. Counting the live keys in a
 * range therefore takes two descents, and at an older revision only the subtrees changed since then
 * are scanned.
 */
import { invariant, type Key } from '@quorate/base';
import type { BuiltTree } from './btree-builder.ts';
import { Inner, Leaf, type Node } from './btree-node.ts';
import { NodeMemory } from './node-memory.ts';
import { nodeMax } from './packed-keys.ts';

/** A node smaller than this is merged with a sibling if both fit in one node. */
const nodeMin = nodeMax / 4;

/** A cursor at key `index` of `leaf`, or just past the last key of the last leaf. */
export class Position {
  leaf: Leaf;
  index: number;

  constructor(leaf: Leaf, index: number) {
    this.leaf = leaf;
    this.index = index;
  }

  /** The key at this position. Allocates a string. */
  get key(): Key {
    return this.leaf.keyAt(this.index);
  }
}

/** A partial or complete count of the live keys in a range. */
export interface KeyCount {
  readonly keys: number;
  /** The first uncounted key, or undefined if the count is complete. */
  readonly next: Key | undefined;
}

/** The size of a tree. */
export interface TreeSize {
  /** Number of inner levels above the leaves. */
  readonly height: number;
  readonly nodes: number;
  /** Bytes of the nodes and the keys in them. */
  readonly bytes: number;
}

/**
 * An ordered map from keys to integers. Stamps must not decrease between calls to {@link exchange}.
 */
export class BTree {
  #memory = new NodeMemory();
  #root: Node = new Leaf(this.#memory);
  /** Number of inner levels above the leaves. */
  #height = 0;
  #size = 0;
  // The path of the last descent: its inner nodes from the root, and the child taken at each.
  readonly #path: Inner[] = [];
  readonly #slots: number[] = [];
  /**
   * The key of the last descent, until a key is inserted or removed. Deletes and compactions look a
   * key up and then change it, which therefore takes one descent.
   */
  #lastKey: Key | undefined;
  #lastLeaf = this.#root as Leaf;
  /** The index of that key in its leaf, or the complement of its insertion point. */
  #found = 0;

  /** Replaces this empty tree with a bulk-loaded one. */
  adopt({ memory, root, height, size }: BuiltTree): void {
    invariant(this.#size === 0, 'cannot replace a nonempty tree', { size: this.#size });
    this.#memory = memory;
    this.#root = root;
    this.#height = height;
    this.#size = size;
    this.#lastKey = undefined;
  }

  /** Number of keys, including deleted ones. */
  get size(): number {
    return this.#size;
  }

  /** Number of live keys. */
  get live(): number {
    return this.#root.live;
  }

  /** The value of `key`, undefined when it is not in the map. */
  get(key: Key): number | undefined {
    const leaf = this.#descend(key);
    return this.#found >= 0 ? leaf.valueAt(this.#found) : undefined;
  }

  /** Sets the value of `key` and returns the previous value, or undefined if it was absent. */
  exchange(key: Key, value: number, stamp: number): number | undefined {
    const leaf = this.#descend(key);
    const found = this.#found;
    const index = found >= 0 ? found : ~found;
    const old = found >= 0 ? leaf.valueAt(index) : undefined;
    if (old === undefined) {
      leaf.insert(index, key, value);
      this.#size++;
      this.#lastKey = undefined;
    } else {
      leaf.setValue(index, value);
    }
    const delta = (value >= 0 ? 1 : 0) - (old !== undefined && old >= 0 ? 1 : 0);
    leaf.live += delta;
    leaf.stamp = stamp;
    for (let depth = this.#height - 1; depth >= 0; depth--) {
      const inner = this.#path[depth]!;
      inner.live += delta;
      inner.stamp = stamp;
    }
    if (leaf.count > nodeMax) this.#splitLeaf(leaf, index);
    return old;
  }

  /** Removes `key` and returns whether it was present. */
  delete(key: Key): boolean {
    const leaf = this.#descend(key);
    const index = this.#found;
    if (index < 0) return false;
    const isLive = leaf.valueAt(index) >= 0;
    leaf.remove(index);
    this.#size--;
    this.#lastKey = undefined;
    if (isLive) {
      leaf.live--;
      for (let depth = this.#height - 1; depth >= 0; depth--) this.#path[depth]!.live--;
    }
    if (leaf.count < nodeMin) this.#shrink(leaf);
    return true;
  }

  /** Returns the position of the first key at or after `key`. */
  seek(key: Key): Position {
    const leaf = this.#descend(key);
    const index = this.#found >= 0 ? this.#found : ~this.#found;
    return index === leaf.count && leaf.next !== undefined ? new Position(leaf.next, 0) : new Position(leaf, index);
  }

  /** Returns the position after the last key. */
  end(): Position {
    let node = this.#root;
    for (let level = this.#height; level > 0; level--) node = (node as Inner).children.at(-1)!;
    const leaf = node as Leaf;
    return new Position(leaf, leaf.count);
  }

  /**
   * Counts the keys in [from, to) that are live at stamp `at`. An undefined `to` means no upper
   * bound. `aliveAt` checks each value in leaves that changed after `at`. Stops after scanning
   * about `looksMax` keys.
   */
  count(
    from: Key,
    to: Key | undefined,
    at: number,
    aliveAt: (value: number) => boolean,
    looksMax: number = Number.POSITIVE_INFINITY,
  ): KeyCount {
    const count: Counting = { at, aliveAt, keys: 0, next: undefined, looksLeft: looksMax };
    if (to === undefined || to > from) countBelow(this.#root, this.#height, count, from, to);
    return count;
  }

  /**
   * Checks all structural invariants and throws FatalError on a violation. Visits every node, so it
   * is only for tests and expensive checks.
   */
  audit(): TreeSize {
    const found = auditNode(this.#root, this.#height, undefined, undefined);
    invariant(found.size === this.#size, 'tree size is wrong', { size: this.#size, found: found.size });
    let leaves = 0;
    let leaf: Leaf | undefined = this.seek('').leaf;
    while (leaf.previous !== undefined) leaf = leaf.previous;
    for (; leaf !== undefined; leaf = leaf.next) {
      invariant(leaf.next === undefined || leaf.next.previous === leaf, 'leaf links disagree');
      leaves++;
    }
    invariant(leaves === found.leaves, 'leaf chain is incomplete', { leaves, found: found.leaves });
    const { inUse } = this.#memory;
    invariant(inUse === found.nodes, 'node memory was leaked', { inUse, nodes: found.nodes });
    return { height: this.#height, nodes: found.nodes, bytes: found.bytes };
  }

  /** Returns the leaf that `key` belongs in, and sets the path and `#found`. */
  #descend(key: Key): Leaf {
    if (key === this.#lastKey) return this.#lastLeaf;
    let node = this.#root;
    let known = 0;
    for (let depth = 0; depth < this.#height; depth++) {
      const inner = node as Inner;
      const slot = inner.upperBound(key, known);
      this.#path[depth] = inner;
      this.#slots[depth] = slot;
      known = inner.knownBelow(slot, known);
      node = inner.children[slot]!;
    }
    this.#found = node.find(key, known);
    this.#lastKey = key;
    this.#lastLeaf = node as Leaf;
    return this.#lastLeaf;
  }

  /** Splits an overfull leaf. `index` is the position of the key just inserted. */
  #splitLeaf(leaf: Leaf, index: number): void {
    // When appending at the right edge, keep the old leaf full. Otherwise, sequential inserts would
    // leave every leaf half empty.
    const appended = leaf.next === undefined && index === leaf.count - 1;
    const right = leaf.split(appended ? index : leaf.count >>> 1);
    this.#addChild(this.#height - 1, leaf, right.keyAt(0), right);
  }

  /**
   * Inserts `right` after `left` in the inner node at `depth` of the last descent. Depth -1 adds a
   * new root.
   */
  #addChild(depth: number, left: Node, separator: Key, right: Node): void {
    if (depth < 0) {
      const root = new Inner(this.#memory);
      root.separate(0, separator);
      root.tighten();
      root.take([left, right]);
      this.#root = root;
      this.#height++;
      return;
    }
    const inner = this.#path[depth]!;
    const slot = this.#slots[depth]!;
    inner.separate(slot, separator);
    inner.children.splice(slot + 1, 0, right);
    if (inner.children.length <= nodeMax) return;
    const at = inner.children.length >>> 1;
    const sibling = new Inner(this.#memory);
    inner.moveTo(sibling, at);
    sibling.take(inner.children.splice(at));
    const between = inner.keyAt(at - 1);
    inner.cut(at - 1);
    inner.live -= sibling.live;
    this.#addChild(depth - 1, inner, between, sibling);
  }

  /**
   * Rebalances along the last descent after a removal: drops empty nodes, merges small ones and
   * reduces the height.
   */
  #shrink(leaf: Leaf): void {
    let node: Node = leaf;
    for (let depth = this.#height - 1; depth >= 0; depth--) {
      const parent = this.#path[depth]!;
      const slot = this.#slots[depth]!;
      if (fill(node) === 0) dropChild(parent, slot);
      else if (!maybeMerge(parent, slot) && !maybeMerge(parent, slot - 1)) break;
      if (parent.children.length >= nodeMin) break;
      node = parent;
    }
    while (this.#height > 0 && (this.#root as Inner).children.length === 1) {
      const [only] = (this.#root as Inner).children;
      this.#root.release();
      this.#root = only!;
      this.#height--;
    }
    if (this.#height > 0 && fill(this.#root) === 0) {
      this.#root.release();
      this.#root = new Leaf(this.#memory);
      this.#height = 0;
    }
  }
}

/** Returns the number of keys in a leaf, or of children in an inner node. */
function fill(node: Node): number {
  return node instanceof Leaf ? node.count : node.children.length;
}

/** Removes an empty child. */
function dropChild(parent: Inner, slot: number): void {
  const [child] = parent.children.splice(slot, 1);
  if (parent.count > 0) parent.remove(Math.max(slot - 1, 0));
  child?.release();
}

/** Merges children `slot` and `slot + 1` into the left one when both exist and fit. */
function maybeMerge(parent: Inner, slot: number): boolean {
  const left = parent.children[slot];
  const right = parent.children[slot + 1];
  if (left === undefined || right === undefined) return false;
  if (fill(left) + fill(right) > nodeMax) return false;
  if (left instanceof Leaf && right instanceof Leaf) {
    left.append(right);
  } else if (left instanceof Inner && right instanceof Inner) {
    left.separate(left.count, parent.keyAt(slot));
    left.append(right);
    left.children.push(...right.children);
  }
  right.release();
  left.live += right.live;
  left.stamp = Math.max(left.stamp, right.stamp);
  parent.remove(slot);
  parent.children.splice(slot + 1, 1);
  return true;
}

interface Counting extends KeyCount {
  readonly at: number;
  readonly aliveAt: (value: number) => boolean;
  keys: number;
  next: Key | undefined;
  /** Number of keys that may still be scanned. */
  looksLeft: number;
}

/**
 * Counts the keys in a subtree. `from` or `to` is undefined if the subtree is within that bound.
 */
function countBelow(node: Node, height: number, count: Counting, from: Key | undefined, to: Key | undefined): void {
  const unchanged = node.stamp <= count.at;
  if (unchanged && from === undefined && to === undefined) {
    count.keys += node.live;
    return;
  }
  if (height === 0) {
    countIn(node as Leaf, unchanged, count, from, to);
    return;
  }
  const inner = node as Inner;
  const { children } = inner;
  const first = from === undefined ? 0 : inner.upperBound(from);
  const last = to === undefined ? children.length - 1 : inner.upperBound(to);
  for (let i = first; i <= last && count.next === undefined; i++) {
    const childFrom = i === first ? from : undefined;
    const childTo = i === last ? to : undefined;
    countBelow(children[i]!, height - 1, count, childFrom, childTo);
  }
}

function countIn(leaf: Leaf, unchanged: boolean, count: Counting, from: Key | undefined, to: Key | undefined): void {
  if (count.looksLeft <= 0) {
    count.next = from ?? leaf.keyAt(0);
    return;
  }
  const end = to === undefined ? leaf.count : leaf.lowerBound(to);
  const start = from === undefined ? 0 : leaf.lowerBound(from);
  for (let i = start; i < end; i++) {
    const value = leaf.valueAt(i);
    if (unchanged ? value >= 0 : count.aliveAt(value)) count.keys++;
  }
  count.looksLeft -= end - start;
}

/** Checks a subtree whose keys must be in [from, to) and returns its totals. */
function auditNode(
  node: Node,
  height: number,
  from: Key | undefined,
  to: Key | undefined,
): { size: number; leaves: number; nodes: number; bytes: number } {
  invariant(node.isConsistent(), 'node has malformed keys');
  for (let i = 0; i < node.count; i++) {
    const key = node.fullKeyAt(i);
    invariant((from === undefined || from <= key) && (to === undefined || key < to), 'key is under the wrong node');
  }
  if (height === 0) {
    invariant(node instanceof Leaf && node.live === node.countLive(), 'malformed leaf node');
    return { size: node.count, leaves: 1, nodes: 1, bytes: node.sizeBytes };
  }
  invariant(node instanceof Inner && node.children.length === node.count + 1, 'malformed inner node');
  const totals = { size: 0, leaves: 0, nodes: 1, bytes: node.sizeBytes };
  let live = 0;
  node.children.forEach((child, i) => {
    invariant(child.stamp <= node.stamp, 'stamp of a child is above its parent');
    const low = i === 0 ? from : node.fullKeyAt(i - 1);
    const below = auditNode(child, height - 1, low, i === node.count ? to : node.fullKeyAt(i));
    totals.size += below.size;
    totals.leaves += below.leaves;
    totals.nodes += below.nodes;
    totals.bytes += below.bytes;
    live += child.live;
  });
  invariant(live === node.live, 'live count of an inner node is wrong');
  return totals;
}
