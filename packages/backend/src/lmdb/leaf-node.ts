/** Reads the rows of an lmdb leaf page one at a time. */
import type { ByteRange } from '../backend.ts';
import { headerBytes, nodeBytes } from './lmdb-page.ts';

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

const noBytes = Buffer.alloc(0);

/** A key and its value. The object is reused for each row. */
export class LeafNode {
  /** File offset of the node. */
  offset = 0;
  readonly key: Mutable<ByteRange> = { bytes: noBytes, at: 0, end: 0 };
  readonly value: Mutable<ByteRange> = { bytes: noBytes, at: 0, end: 0 };

  /** Moves to the node at offset `node` of a leaf page whose file offset is `base`. */
  moveTo(page: Buffer, node: number, base: number): void {
    const { key, value } = this;
    this.offset = base + node;
    const at = node + nodeBytes;
    const keyEnd = at + page.readUInt16LE(node + 6);
    key.bytes = page;
    key.at = at;
    key.end = keyEnd;
    value.bytes = page;
    value.at = keyEnd;
    value.end = keyEnd + page.readUInt32LE(node);
  }

  /**
   * Points the value at its overflow pages, which `pages` starts with. Returns false if they are
   * truncated.
   */
  takeLarge(pages: Buffer): boolean {
    const { value } = this;
    const valueBytes = value.end - value.at;
    value.bytes = pages;
    value.at = headerBytes;
    value.end = headerBytes + valueBytes;
    return value.end <= pages.length;
  }
}
