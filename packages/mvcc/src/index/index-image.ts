/**
 * Serializes and loads the key index, so that startup does not have to read every row. Writes may
 * continue during encoding, but compaction may not. The image reflects the revision at which
 * encoding started.
 *
 * The image consists of pieces of up to about 1 MiB, so that encoding can yield between them. Each
 * starts with its kind and a number as 32-bit words. All numbers are little-endian, the host byte
 * order.
 *
 * | kind | number | content |
 * |---|---|---|
 * | totals | | 64-bit words: revision, number of version blocks, size of history rows |
 * | block | block number | a block of the version table, possibly including later versions |
 * | superseding | count | versions that supersede an older one, in revision order |
 * | keys | count | in key order: latest version id (complemented for a tombstone), key |
 * | longKeys | count | as above, for keys too long to store in a tree node |
 * | tombstones | count | in revision order: version id, key |
 * | leases | count | lease id, attached key |
 */
import { invariant, type Key, KeyMap, type LeaseId, noLease } from '@quorate/base';
import { BTreeBuilder } from './btree-builder.ts';
import type { LoadedIndex, LongKey, Tombstone } from './index-loader.ts';
import { packedMax } from './packed-keys.ts';
import type { TreeIndex } from './tree-index.ts';
import type { VersionTable } from './version-table.ts';

const Kind = { totals: 1, block: 2, superseding: 3, keys: 4, longKeys: 5, tombstones: 6, leases: 7 } as const;
type Kind = (typeof Kind)[keyof typeof Kind];

const headBytes = 8;
/** Maximum number of versions in a `superseding` piece. */
const versionsMax = 1 << 15;
/** Target size of a piece of keys. */
const keysBytes = 1024 * 1024;
/** Number of keys visited between yields. */
const keysPerSlice = 1_000;
/** Size of the header before each key: a 64-bit number and a 32-bit length. */
const keyHeadBytes = 12;

/** Returns the lease of a key at the image's revision, where its version is `id`. */
export type LeaseAt = (key: Key, id: number, isNewest: boolean) => LeaseId;

/**
 * Encodes `index` as of this call. Yields each piece, or undefined at points where the caller may
 * yield to the event loop. No write transaction may be open.
 */
export function encodeIndex(index: TreeIndex, leaseAt: LeaseAt): Generator<Buffer | undefined> {
  const { versions, supersedingCount, tombstoneCount, historyBytes } = index;
  const totals = { through: versions.newestMain, blocks: versions.blockCount, historyBytes };
  return encodeFrom(index, { totals, supersedingCount, tombstoneCount }, leaseAt);
}

/** The index's counters when encoding started. */
interface ImageStart extends Pick<TreeIndex, 'supersedingCount' | 'tombstoneCount'> {
  readonly totals: Totals;
}

function* encodeFrom(
  index: TreeIndex,
  { totals, supersedingCount, tombstoneCount }: ImageStart,
  leaseAt: LeaseAt,
): Generator<Buffer | undefined> {
  const { versions } = index;
  yield totalsOf(totals);
  for (let number = 0; number < totals.blocks; number++) {
    const block = versions.copyBlock(number, headBytes);
    if (block !== undefined) yield withHead(Buffer.from(block), Kind.block, number);
  }
  yield* encodeSuperseding(index, supersedingCount);
  yield* encodeKeys(index, totals.through, leaseAt);
  const tombstones = new KeyPieces(Kind.tombstones);
  for (let i = 0; i < tombstoneCount; i++) {
    const { key, id, main } = index.tombstoneAt(i);
    if (versions.main(id) === main) yield* tombstones.add(BigInt(id), key);
    if (i % keysPerSlice === keysPerSlice - 1) yield;
  }
  yield* tombstones.end();
}

interface Totals {
  readonly through: number;
  readonly blocks: number;
  readonly historyBytes: number;
}

function totalsOf({ through, blocks, historyBytes }: Totals): Buffer {
  const piece = Buffer.alloc(headBytes + 3 * 8);
  for (const [i, value] of [through, blocks, historyBytes].entries()) piece.writeDoubleLE(value, headBytes + 8 * i);
  return withHead(piece, Kind.totals, 0);
}

function* encodeSuperseding(index: TreeIndex, end: number): Generator<Buffer> {
  for (let from = 0; from < end; from += versionsMax) {
    const count = Math.min(versionsMax, end - from);
    const piece = new Int32Array(headBytes / 4 + count);
    for (let i = 0; i < count; i++) piece[headBytes / 4 + i] = index.supersedingAt(from + i);
    yield withHead(Buffer.from(piece.buffer), Kind.superseding, count);
  }
}

function* encodeKeys(index: TreeIndex, through: number, leaseAt: LeaseAt): Generator<Buffer | undefined> {
  const keys = new KeyPieces(Kind.keys);
  const longKeys = new KeyPieces(Kind.longKeys);
  const leases = new KeyPieces(Kind.leases);
  for (let from: Key | undefined = ''; from !== undefined; ) {
    const found: [Key, number, LeaseId][] = [];
    from = index.eachAt(from, through, keysPerSlice, (key, value, isNewest) => {
      found.push([key, value, value >= 0 ? leaseAt(key, value, isNewest) : noLease]);
    });
    for (const [key, value, lease] of found) {
      yield* (key.length > packedMax ? longKeys : keys).add(BigInt(value), key);
      if (lease !== noLease) yield* leases.add(lease, key);
    }
    yield;
  }
  yield* keys.end();
  yield* longKeys.end();
  yield* leases.end();
}

/** Builds pieces of one kind from (number, key) pairs. */
class KeyPieces {
  readonly #kind: Kind;
  #bytes = Buffer.alloc(0);
  #at = headBytes;
  #count = 0;

  constructor(kind: Kind) {
    this.#kind = kind;
  }

  *add(number: bigint, key: Key): Generator<Buffer> {
    const end = this.#at + keyHeadBytes + key.length;
    if (end > this.#bytes.length) {
      yield* this.end();
      this.#bytes = Buffer.allocUnsafe(Math.max(keysBytes, headBytes + keyHeadBytes + key.length));
    }
    const bytes = this.#bytes;
    bytes.writeBigInt64LE(BigInt.asIntN(64, number), this.#at);
    bytes.writeUInt32LE(key.length, this.#at + 8);
    bytes.write(key, this.#at + keyHeadBytes, 'latin1');
    this.#at += keyHeadBytes + key.length;
    this.#count++;
  }

  /** Flushes the current piece, if it is nonempty. */
  *end(): Generator<Buffer> {
    if (this.#count === 0) return;
    yield withHead(this.#bytes.subarray(0, this.#at), this.#kind, this.#count);
    this.#bytes = Buffer.alloc(0);
    this.#at = headBytes;
    this.#count = 0;
  }
}

function withHead(piece: Buffer, kind: Kind, number: number): Buffer {
  piece.writeUInt32LE(kind, 0);
  piece.writeUInt32LE(number, 4);
  return piece;
}

/** Rebuilds an index from its pieces, which must be added in order. */
export class IndexImage {
  readonly #versions: VersionTable;
  readonly #builder = new BTreeBuilder();
  readonly #superseding: Int32Array[] = [];
  readonly #tombstones: Tombstone[] = [];
  readonly #longKeys = new KeyMap<LongKey>();
  readonly #leases: { readonly lease: LeaseId; readonly key: Key }[] = [];
  #totals: Totals = { through: 0, blocks: 0, historyBytes: 0 };

  /** `versions` must be empty. */
  constructor(versions: VersionTable) {
    invariant(versions.size === 0, 'the index is loaded twice');
    this.#versions = versions;
  }

  /** The revision at which the image was taken. */
  get through(): number {
    return this.#totals.through;
  }

  /** Adds a piece, which must not be modified afterward. */
  add(piece: Buffer): void {
    const kind = piece.readUInt32LE(0) as Kind;
    const number = piece.readUInt32LE(4);
    if (kind === Kind.totals) {
      const [through, blocks, historyBytes] = [0, 1, 2].map((i) => piece.readDoubleLE(headBytes + 8 * i));
      this.#totals = { through: through!, blocks: blocks!, historyBytes: historyBytes! };
    } else if (kind === Kind.block) this.#addBlock(number, piece);
    else if (kind === Kind.superseding) this.#superseding.push(idsIn(piece, number));
    else this.#addKeys(kind, piece, number);
  }

  /** Builds the index, calling `attach` for each live key with a lease. */
  *build(attach: (lease: LeaseId, key: Key) => void): Generator<void, LoadedIndex> {
    const { blocks, historyBytes } = this.#totals;
    this.#versions.restoreVacant(blocks);
    for (const { lease, key } of this.#leases) attach(lease, key);
    yield;
    return {
      tree: yield* this.#builder.finish(),
      longKeys: Array.from(this.#longKeys, ([, longKey]) => longKey),
      tombstones: this.#tombstones,
      history: { superseding: this.#superseding, sizeBytes: historyBytes },
    };
  }

  /** Restores a version block, using the piece's memory without a copy if it is aligned. */
  #addBlock(number: number, piece: Buffer): void {
    const at = piece.byteOffset + headBytes;
    const isAligned = at % 8 === 0;
    const memory = isAligned ? piece.buffer : Uint8Array.from(piece.subarray(headBytes)).buffer;
    this.#versions.restoreBlock(number, memory as ArrayBuffer, isAligned ? at : 0, this.through);
  }

  #addKeys(kind: Kind, piece: Buffer, count: number): void {
    const versions = this.#versions;
    let at = headBytes;
    for (let i = 0; i < count; i++) {
      const start = at + keyHeadBytes;
      const end = start + piece.readUInt32LE(at + 8);
      const low = piece.readInt32LE(at);
      if (kind === Kind.keys) {
        this.#builder.add({ bytes: piece, start, end }, low, versions.main(low >= 0 ? low : ~low));
      } else {
        const key = piece.toString('latin1', start, end);
        if (kind === Kind.leases) this.#leases.push({ lease: piece.readBigUInt64LE(at), key });
        else if (kind === Kind.tombstones) this.#addTombstone(low, key);
        else this.#longKeys.set(key, { key, newest: low >= 0 ? low : ~low });
      }
      at = end;
    }
  }

  /** Adds a tombstone. Repeated deletes of a long key share one string. */
  #addTombstone(id: number, key: Key): void {
    this.#tombstones.push({ key: this.#longKeys.get(key)?.key ?? key, id, main: this.#versions.main(id) });
  }
}

/** Returns the ids in a piece, without copying if they are aligned. */
function idsIn(piece: Buffer, count: number): Int32Array {
  const at = piece.byteOffset + headBytes;
  if (at % 4 === 0) return new Int32Array(piece.buffer, at, count);
  return new Int32Array(Uint8Array.from(piece.subarray(headBytes)).buffer, 0, count);
}
