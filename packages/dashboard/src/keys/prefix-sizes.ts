/** Adds up sizes by key prefix in bounded memory, and ranks the prefixes. */
import type { ByteString } from '../text/bytes.ts';

export interface Usage {
  /** A key, or a prefix that ends with a separator. Empty for all keys. */
  readonly path: ByteString;
  readonly isFolder: boolean;
  /** True if the totals exclude the parts of this folder that are listed separately. */
  readonly isRest: boolean;
  /** The number of key-values. */
  readonly count: number;
  readonly bytes: number;
}

export interface Ranking {
  /** Disjoint parts that add up to the total. The largest is first, and the rest of all keys is last. */
  readonly entries: readonly Usage[];
  /** False if small amounts may be counted in the rest of a folder, instead of in their own entry. */
  readonly isExact: boolean;
}

interface Node {
  readonly path: ByteString;
  readonly isFolder: boolean;
  count: number;
  bytes: number;
  /** By the next segment of the key. A folder's segment ends with its separator. */
  children: Map<ByteString, Node> | undefined;
}

/** Matches up to the next separator, or else the rest of the key. */
const segments = /[^/:]*[/:]|[^/:]+/g;
/** Keys with more segments count only toward their folders. */
const depthMax = 8;
const nodesMax = 100_000;
/** Pruning keeps at most this many nodes on each level, so it always frees most of them. */
const keptPerLevelMax = 2_000;
const entriesMax = 8;

export class PrefixSizes {
  readonly #root: Node = nodeOf('', true);
  #nodeCount = 0;
  #lastKey: ByteString = '';
  #isSorted = true;
  #isPruned = false;

  add(key: ByteString, bytes: number): void {
    this.#isSorted &&= key > this.#lastKey;
    this.#lastKey = key;
    let node = this.#root;
    node.count++;
    node.bytes += bytes;
    for (const segment of key.match(segments)?.slice(0, depthMax) ?? []) {
      node = this.#childOf(node, segment);
      node.count++;
      node.bytes += bytes;
    }
    if (this.#nodeCount <= nodesMax) return;
    this.#nodeCount = this.#prune(this.#root);
    this.#isPruned = true;
  }

  ranking(): Ranking {
    const entries = [...(this.#root.children?.values() ?? [])]
      .flatMap(partsOf)
      .sort((a, b) => b.bytes - a.bytes)
      .slice(0, entriesMax);
    return { entries: withRest(this.#root, entries), isExact: this.#isSorted || !this.#isPruned };
  }

  #childOf(parent: Node, segment: ByteString): Node {
    parent.children ??= new Map();
    let child = parent.children.get(segment);
    if (child === undefined) {
      child = nodeOf(parent.path + segment, /[/:]$/.test(segment));
      parent.children.set(segment, child);
      this.#nodeCount++;
    }
    return child;
  }

  /**
   * Drops the small descendants, whose sizes remain in their ancestors, and returns the number of the
   * others. The folders of the last key stay, so with sorted keys, a dropped node is never needed again.
   */
  #prune({ children }: Node): number {
    let kept = 0;
    for (const [segment, child] of children ?? []) {
      if (child.bytes > this.#root.bytes / keptPerLevelMax || this.#lastKey.startsWith(child.path))
        kept += 1 + this.#prune(child);
      else children!.delete(segment);
    }
    return kept;
  }
}

function nodeOf(path: ByteString, isFolder: boolean): Node {
  return { path, isFolder, count: 0, bytes: 0, children: undefined };
}

/** Splits off the subfolders with at least 10% of a folder's size, and a key with more than 50%. */
function partsOf(node: Node): readonly Usage[] {
  const children = [...(node.children?.values() ?? [])];
  const large = children.filter(({ isFolder, bytes }) =>
    isFolder ? bytes >= node.bytes / 10 : bytes > node.bytes / 2,
  );
  return withRest(node, large.flatMap(partsOf));
}

function withRest({ path, isFolder, count, bytes }: Node, parts: readonly Usage[]): readonly Usage[] {
  const rest = { path, isFolder, isRest: parts.length > 0, count, bytes };
  for (const part of parts) {
    rest.count -= part.count;
    rest.bytes -= part.bytes;
  }
  return rest.count === 0 ? parts : [...parts, rest];
}
