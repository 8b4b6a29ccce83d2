/**
 * Keeps the tombstones of a large delete in little memory. The rows of one step share a buffer, and
 * each deleted key has one small object that serves as both its change and its entry in the index's
 * compaction queue. Keys and rows are cut from the buffer on demand.
 */
import type { Key } from '@quorate/base';
import type { Tombstone } from './index/index-loader.ts';
import { none } from './index/version-table.ts';
import { encodeDeleted, type RowStore } from './row-store.ts';
import type { Change } from './types.ts';

/** Consecutive tombstone rows of one revision. */
interface Pack {
  readonly main: number;
  readonly firstSub: number;
  readonly bytes: Buffer;
  /** For each row, the offsets of its key and of its end. The key is the last part of a row. */
  readonly offsets: Uint32Array;
}

export class PackedTombstone implements Change, Tombstone {
  /** The version id, which the index assigns. */
  id: number = none;
  private readonly pack: Pack;
  private readonly at: number;

  constructor(pack: Pack, at: number) {
    this.pack = pack;
    this.at = at;
  }

  get type(): 'delete' {
    return 'delete';
  }

  get main(): number {
    return this.pack.main;
  }

  get modRevision(): number {
    return this.pack.main;
  }

  get sub(): number {
    return this.pack.firstSub + this.at;
  }

  get key(): Key {
    const { bytes, offsets } = this.pack;
    return bytes.toString('latin1', offsets[2 * this.at], offsets[2 * this.at + 1]);
  }

  get row(): Buffer {
    const { bytes, offsets } = this.pack;
    return bytes.subarray(this.at === 0 ? 0 : offsets[2 * this.at - 1], offsets[2 * this.at + 1]);
  }

  get record(): Buffer {
    return encodeDeleted(this.key, this.main);
  }
}

/** Encodes the tombstones of `keys`, whose sub revisions count up from `firstSub`. */
export function packTombstones(
  rows: RowStore,
  main: number,
  firstSub: number,
  keys: readonly Key[],
): PackedTombstone[] {
  const encoded = rows.encodeTombstones(main, firstSub, keys);
  const pack = { main, firstSub, bytes: Buffer.from(encoded[0]!.buffer), offsets: new Uint32Array(2 * keys.length) };
  return encoded.map((row, at) => {
    const end = row.byteOffset + row.length;
    pack.offsets[2 * at] = end - keys[at]!.length;
    pack.offsets[2 * at + 1] = end;
    return new PackedTombstone(pack, at);
  });
}
