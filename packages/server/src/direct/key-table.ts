/**
 * The shared memory through which a member tells other threads and processes the current revision of each key.
 * Only the member writes to it. Its layout and hash function are part of the protocols between threads and
 * between processes. See docs/internals/direct-reads.md.
 */
import type { Key } from '@quorate/base';
import type { LeaseStart } from '../consensus/read-lease.ts';

/** Positions of the doubles in the header. */
const Header = {
  bucketCount: 0,
  rowBufferBytes: 1,
  seed: 2,
  /** Starts at the seed, so that a count of another table does not match it. */
  messageCount: 3,
  leaseMs: 4,
  leaseWallMs: 5,
  applied: 6,
  /** The number of the last complete update. */
  update: 7,
  revision: 8,
  compactRevision: 9,
  allMark: 10,
  isDropped: 11,
  inode: 12,
} as const;
const firstMark = 16;
/** A pending write keeps one in this many other keys from being read. It is a power of two. */
const markCount = 65_536;
const bucketsAt = 8 * (firstMark + markCount);

/** A bucket is a stamp (f64), a key count (i32), padding, the slots' hashes (i32), and their entries. */
const slotCount = 32;
const [keyCountWord, firstHashWord, firstEntryWord] = [2, 4, 4 + slotCount];
/** An entry is a main revision (f64), a sub revision (i32), and the offset of its row in the row buffer (i32), or 0. */
const [subWord, placeWord, entryWords] = [2, 3, 4];
const bucketWords = firstEntryWord + slotCount * entryWords;
export const bucketBytes: number = 4 * bucketWords;
/** The size that precedes each row in the row buffer. */
const sizeBytes = 4;
/** The share of the row buffer that one row may take. */
const rowShare = 1 / 64;

export interface TableShape {
  readonly bucketCount: number;
  readonly rowBufferBytes: number;
}

/** What a reader loads before its first lookup. */
export interface TableState extends LeaseStart {
  readonly appliedIndex: number;
  readonly messageCount: number;
  readonly update: number;
  readonly revision: number;
  readonly compactRevision: number;
}

/** The newest row among the keys with one hash. */
export interface TableEntry {
  main: number;
  sub: number;
  place: number;
}

export function tableBytesOf({ bucketCount, rowBufferBytes }: TableShape): number {
  return bucketsAt + bucketCount * bucketBytes + rowBufferBytes;
}

/** Invariants: a bucket's key count is exact, and each used slot has the current revision of another of its keys. */
export class KeyTable {
  readonly bucketCount: number;
  readonly rowBufferBytes: number;
  readonly #seed: number;
  readonly #doubles: Float64Array;
  readonly #words: Int32Array;
  readonly #rowBuffer: Buffer;
  #nextPlace = sizeBytes;

  /** With a `shape`, it makes an empty table of zeroed memory. The `seed` keeps users from choosing keys that collide. */
  constructor(buffer: ArrayBufferLike, shape?: TableShape, seed = 0) {
    const doubles = new Float64Array(buffer, 0, buffer.byteLength >>> 3);
    if (shape !== undefined)
      doubles.set([shape.bucketCount, shape.rowBufferBytes, seed, seed, Number.NEGATIVE_INFINITY]);
    this.bucketCount = doubles[Header.bucketCount]!;
    this.rowBufferBytes = doubles[Header.rowBufferBytes]!;
    this.#seed = doubles[Header.seed]! | 0;
    this.#doubles = doubles;
    this.#words = new Int32Array(buffer, 0, 2 * doubles.length);
    this.#rowBuffer = Buffer.from(buffer, bucketsAt + this.bucketCount * bucketBytes, this.rowBufferBytes);
  }

  get isDropped(): boolean {
    return this.#doubles[Header.isDropped] === 1;
  }

  /** Changes before a commit can include a new value. NaN once the table is dropped. */
  get revision(): number {
    fence();
    return this.isDropped ? Number.NaN : this.#doubles[Header.revision]!;
  }

  /** The inode number of the member's file, or 0. Another file can have other values at the same revisions. */
  get inode(): number {
    return this.#doubles[Header.inode]!;
  }

  set inode(inode: number) {
    this.#doubles[Header.inode] = inode;
  }

  get messageCount(): number {
    return this.#doubles[Header.messageCount]!;
  }

  /** Returns FNV-1a with a final mix. It is never 0, which marks a free slot. */
  hashOf(key: Key): number {
    let hash = this.#seed;
    for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
    hash = Math.imul(hash ^ (hash >>> 15), 0x85ebca6b);
    return hash ^ (hash >>> 13) || 1;
  }

  /** Starts a read. Each step loads what the member stored before the values of the previous step. */
  begin(): TableState {
    const doubles = this.#doubles;
    const appliedIndex = doubles[Header.applied]!;
    fence();
    const sentMs = doubles[Header.leaseMs]!;
    const sentWallMs = doubles[Header.leaseWallMs]!;
    const update = doubles[Header.update]!;
    fence();
    const { messageCount } = this;
    const revision = doubles[Header.revision]!;
    const compactRevision = doubles[Header.compactRevision]!;
    fence();
    return { appliedIndex, sentMs, sentWallMs, update, messageCount, revision, compactRevision };
  }

  /** Looks up a hash as of `state`. If it is found, `entry` gets its row, which may belong to another key. */
  find(hash: number, state: TableState, entry: TableEntry): 'found' | 'missing' | 'unknown' {
    const doubles = this.#doubles;
    const words = this.#words;
    if (doubles[markOf(hash)]! > state.appliedIndex || doubles[Header.allMark]! > state.appliedIndex) return 'unknown';
    const bucket = this.#bucketOf(hash);
    const slot = this.#slotOf(bucket, hash);
    let keysWithoutSlot = 0;
    if (slot !== undefined) {
      const at = entryOf(bucket, slot);
      entry.main = doubles[at / 2]!;
      entry.sub = words[at + subWord]!;
      entry.place = words[at + placeWord]!;
    } else {
      keysWithoutSlot = words[bucket + keyCountWord]!;
      for (let i = 0; i < slotCount; i++) if (words[bucket + firstHashWord + i] !== 0) keysWithoutSlot--;
    }
    fence();
    if (doubles[bucket / 2]! > state.update || keysWithoutSlot !== 0) return 'unknown';
    return slot === undefined ? 'missing' : 'found';
  }

  /** Returns a copy of what may still be the row at `place`. The caller must verify its checksum. */
  bufferedRow(place: number): Buffer | undefined {
    const rows = this.#rowBuffer;
    const end = place + rows.readUInt32LE(place - sizeBytes);
    return this.buffers(end - place) ? this.#masked(Buffer.from(rows.subarray(place, end))) : undefined;
  }

  /** Whether the row buffer takes a row of this size. */
  buffers(rowBytes: number): boolean {
    return rowBytes + sizeBytes <= rowShare * this.rowBufferBytes;
  }

  /** Records the current revision of a key, and whether that adds it to the table. */
  put(hash: number, main: number, sub: number, isNew: boolean): void {
    const bucket = this.#stamp(hash);
    if (isNew) this.#words[bucket + keyCountWord]!++;
    this.#fill(bucket, -1, hash, main, sub, 0);
  }

  delete(hash: number): void {
    const bucket = this.#stamp(hash);
    this.#words[bucket + keyCountWord]!--;
    const slot = this.#slotOf(bucket, hash);
    if (slot !== undefined) this.#words[bucket + firstHashWord + slot] = 0;
  }

  /** Copies the current row of a key to the row buffer, and gives the key a slot, if necessary that of another. */
  buffer(hash: number, main: number, sub: number, row: Buffer): void {
    const rows = this.#rowBuffer;
    const place = this.#nextPlace + row.length <= rows.length ? this.#nextPlace : sizeBytes;
    rows.writeUInt32LE(row.length, place - sizeBytes);
    rows.set(row, place);
    this.#masked(rows.subarray(place, place + row.length));
    this.#nextPlace = place + row.length + sizeBytes;
    // Another victim each time, so that two hot keys do not keep evicting each other.
    this.#fill(this.#stamp(hash), this.#doubles[Header.update]! % slotCount, hash, main, sub, place);
  }

  /** Lets readers see the changes of the buckets since the last call, which are those of `revision`. */
  endUpdate(revision: number): void {
    this.#doubles[Header.revision] = revision;
    fence();
    this.#doubles[Header.update]!++;
  }

  /**
   * Marks the keys with `hash`, or else all keys, as affected by the log entry `index`. A mark never decreases,
   * although a later leader may replace its entry with an earlier one.
   */
  mark(hash: number | undefined, index: number): void {
    const at = hash === undefined ? Header.allMark : markOf(hash);
    if (this.#doubles[at]! < index) this.#doubles[at] = index;
  }

  /** Vouches for the marks and buckets until the lease expires. */
  publish({ sentMs, sentWallMs }: LeaseStart, appliedIndex: number, compactRevision: number): void {
    const doubles = this.#doubles;
    doubles[Header.compactRevision] = compactRevision;
    fence();
    doubles[Header.leaseWallMs] = sentWallMs;
    doubles[Header.leaseMs] = sentMs;
    fence();
    doubles[Header.applied] = appliedIndex;
  }

  clearLease(): void {
    this.#doubles[Header.leaseMs] = Number.NEGATIVE_INFINITY;
    fence();
  }

  countMessage(): void {
    this.#doubles[Header.messageCount]!++;
  }

  /** Ends all reads for good. */
  drop(): void {
    this.#doubles[Header.isDropped] = 1;
    this.clearLease();
  }

  /** Masks or unmasks a checksum with the secret seed, so that a value which overwrites a row cannot imitate it. */
  #masked(row: Buffer): Buffer {
    if (row.length >= 4) row.writeInt32LE(row.readInt32LE(0) ^ this.#seed);
    return row;
  }

  /** Returns the first word of a bucket that is about to change. */
  #stamp(hash: number): number {
    const bucket = this.#bucketOf(hash);
    this.#doubles[bucket / 2] = this.#doubles[Header.update]! + 1;
    fence();
    return bucket;
  }

  #bucketOf(hash: number): number {
    return bucketsAt / 4 + ((hash >>> 1) % this.bucketCount) * bucketWords;
  }

  #slotOf(bucket: number, hash: number): number | undefined {
    const words = this.#words;
    for (let slot = 0; slot < slotCount; slot++) if (words[bucket + firstHashWord + slot] === hash) return slot;
    return undefined;
  }

  /** Uses the slot with `hash`, or else a free one, or else `victim` unless that is -1. */
  #fill(bucket: number, victim: number, hash: number, main: number, sub: number, place: number): void {
    const slot = this.#slotOf(bucket, hash) ?? this.#slotOf(bucket, 0) ?? victim;
    if (slot < 0) return;
    const at = entryOf(bucket, slot);
    this.#words[bucket + firstHashWord + slot] = hash;
    this.#doubles[at / 2] = main;
    this.#words[at + subWord] = sub;
    this.#words[at + placeWord] = place;
  }
}

function markOf(hash: number): number {
  return firstMark + (hash & (markCount - 1));
}

function entryOf(bucket: number, slot: number): number {
  return bucket + firstEntryWord + slot * entryWords;
}

const fenceWord = new Int32Array(1);

/** Orders all earlier loads and stores before all later ones. On arm64, neither half alone does. */
function fence(): void {
  Atomics.store(fenceWord, 0, 0);
  Atomics.load(fenceWord, 0);
}
