/** Leaf and inner nodes of the B+ tree. Only BTree and its builder modify them. */
import type { Key } from '@quorate/base';
import { PackedKeys, packedMax } from './packed-keys.ts';

/** A leaf node, which holds consecutive keys and their values. */
export class Leaf extends PackedKeys {
  /** Number of live keys, which are those with a nonnegative value. */
  live = 0;
  /** Upper bound on the stamp of any change to this leaf. */
  stamp = 0;
  next: Leaf | undefined = undefined;
  previous: Leaf | undefined = undefined;

  /** Counts the live keys by scanning the values. */
  countLive(): number {
    let live = 0;
    for (let i = 0; i < this.count; i++) if (this.valueAt(i) >= 0) live++;
    return live;
  }

  /** Moves the keys from `index` on to a new right sibling. */
  split(index: number): Leaf {
    const right = new Leaf(this.memory);
    this.moveTo(right, index);
    right.stamp = this.stamp;
    right.live = right.countLive();
    this.live -= right.live;
    right.next = this.next;
    right.previous = this;
    if (this.next !== undefined) this.next.previous = right;
    this.next = right;
    return right;
  }

  /** Frees the leaf and unlinks it from its siblings. */
  override release(): void {
    super.release();
    if (this.previous !== undefined) this.previous.next = this.next;
    if (this.next !== undefined) this.next.previous = this.previous;
  }
}

/**
 * An inner node. Its keys are separators, each the current or a former lowest key of the child to
 * its right; its values are unused. Long separators are truncated, and ties are resolved with the
 * child's current lowest key.
 */
export class Inner extends PackedKeys {
  children: Node[] = [];
  /** Number of live keys in this subtree. */
  live = 0;
  /** Upper bound on the stamp of any change in this subtree. */
  stamp = 0;

  /** Sets the children of an empty node. */
  take(children: Node[]): void {
    this.children = children;
    for (const child of children) {
      this.live += child.live;
      if (child.stamp > this.stamp) this.stamp = child.stamp;
    }
  }

  /** Inserts `lowest`, the lowest key of child `index + 1`, as the separator before that child. */
  separate(index: number, lowest: Key): void {
    this.insert(index, lowest.slice(0, packedMax), 0);
  }

  override longKeyAt(index: number): Key {
    return lowestOf(this.children[index + 1]!);
  }

  /**
   * Returns the prefix length that the search key shares with all keys in the child at `slot`,
   * given the `known` length for this node. Only a child between two separators is guaranteed to
   * share their common prefix.
   */
  knownBelow(slot: number, known: number): number {
    return slot > 0 && slot < this.count ? this.skip : known;
  }
}

export type Node = Leaf | Inner;

/** Returns the lowest key in a nonempty subtree. */
function lowestOf(node: Node): Key {
  let at = node;
  while (at instanceof Inner) at = at.children[0]!;
  return at.keyAt(0);
}
