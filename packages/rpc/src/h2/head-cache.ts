/**
 * Caches the decoded form of a connection's recent header blocks. Peers send the same block for
 * every call of a method, so a byte comparison replaces decoding. An entry is valid while the
 * dynamic table is unchanged, or indefinitely if it does not use the table. Blocks that modify the
 * table are never cached.
 */

const entriesMax = 8;
/** Longer blocks are not cached. */
const blockBytesMax = 512;
const anyVersion = -1;

interface Entry<Head> {
  readonly block: Buffer;
  /** The dynamic table version that the block depends on, or `anyVersion`. */
  readonly version: number;
  readonly head: Head;
}

export class HeadCache<Head> {
  private readonly entries: Entry<Head>[] = [];
  private nextVictim = 0;

  /**
   * Returns the cached result for the block in [start, end) of `bytes`, given the current `version`
   * of the dynamic table.
   */
  find(bytes: Buffer, start: number, end: number, version: number): Head | undefined {
    const length = end - start;
    const entries = this.entries;
    for (let i = 0; i < entries.length; i++) {
      const { block, version: of, head } = entries[i]!;
      if (block.length === length && (of === version || of === anyVersion) && isAt(block, bytes, start)) return head;
    }
    return undefined;
  }

  /** Caches a block. `version` is undefined if the block does not use the dynamic table. */
  add(block: Buffer, version: number | undefined, head: Head): void {
    if (block.length > blockBytesMax) return;
    const entry: Entry<Head> = { block: Buffer.from(block), version: version ?? anyVersion, head };
    if (this.entries.length < entriesMax) {
      this.entries.push(entry);
      return;
    }
    this.entries[this.nextVictim] = entry;
    this.nextVictim = (this.nextVictim + 1) % entriesMax;
  }
}

/** Compares in a loop, which is faster than a native call for so few bytes. */
function isAt(block: Buffer, bytes: Buffer, start: number): boolean {
  for (let i = 0; i < block.length; i++) {
    if (block[i] !== bytes[start + i]) return false;
  }
  return true;
}
