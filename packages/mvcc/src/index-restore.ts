/**
 * Builds the key index from the rows when a store opens, and verifies each; backups are restored in
 * `server/src/offline/restore.ts`. The rows are shown while the backend is opened, if that reads
 * through the store, or are scanned afterwards. It takes time by the number of versions, not keys,
 * so it goes in slices with a turn of the event loop between them. Where the index was written down
 * ({@link Store.imageOfIndex}), its pieces take the place of the rows that were there then, and
 * only those behind them are read.
 */
import type { ByteRange, Row, RowVisitor } from '@quorate/backend';
import {
  type Clock,
  CorruptionError,
  type Key,
  KeyMap,
  type LeaseId,
  type Logger,
  nextTurn,
  noLease,
} from '@quorate/base';
import { Reader } from '@quorate/proto';
import { IndexImage } from './index/index-image.ts';
import { IndexLoader, type LoadedIndex, type RowFacts } from './index/index-loader.ts';
import { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import { rowKey } from './revision.ts';
import { checksumBytes, RowReader, type SoundRow } from './row-checksum.ts';
import type { RowStore } from './row-store.ts';
import type { Checksum, LeaseBook } from './types.ts';

/** Tags of the fields of mvccpb.KeyValue that the index needs. */
const Tag = { key: 0x0a, createRevision: 0x10, version: 0x20, lease: 0x30 } as const;

/** Rows per turn of the event loop. */
const chunkLimits = { rowsMax: 1_000, sizeBytes: 4 * 1024 * 1024 } as const;

/** Rows compared with a saved index at each sampled revision. */
const sampleLimits = { rowsMax: 8, sizeBytes: 64 * 1024 } as const;

/** Takes all rows in order of their revisions. For one opening of a store. */
export class IndexRestore implements RowVisitor {
  readonly index: TreeIndex = new TreeIndex();
  readonly #loader = new IndexLoader(this.index.versions);
  readonly #reader: RowReader;
  #hasAll = false;
  /** The error of the first damaged row. */
  #damage: unknown;

  constructor(checksum: Checksum) {
    this.#reader = new RowReader(checksum);
  }

  /**
   * Whether all rows are here, shown while the backend was opened. Throws what is wrong with the
   * first damaged row.
   */
  get hasAll(): boolean {
    if (this.#damage !== undefined) throw this.#damage;
    return this.#hasAll;
  }

  /**
   * A damaged row is reported when the store is opened, and not before: the whole store may be
   * replaced until then.
   */
  row(key: ByteRange, value: ByteRange): void {
    if (this.#damage !== undefined) return;
    try {
      this.add(this.#reader.readAt(key, value));
    } catch (error) {
      this.#damage = error;
    }
  }

  end(): void {
    this.#hasAll = true;
  }

  /** {@link row} for one that comes from elsewhere than a file. */
  take(row: Row): void {
    if (this.#damage !== undefined) return;
    try {
      this.add(this.#reader.read(row));
    } catch (error) {
      this.#damage = error;
    }
  }

  /** Takes a row that is verified. */
  add(row: SoundRow): void {
    const { from, to, facts } = readRow(row);
    this.#loader.add(row.record, from, to, facts);
  }

  /**
   * What {@link index} adopts, made a slice at each step; calls `attach` for each living key with a
   * lease.
   */
  build(attach: (lease: LeaseId, key: Key) => void): Generator<void, LoadedIndex> {
    return this.#loader.build(attach);
  }
}

/** Takes all pieces of an index that was written down. For one opening of a store. */
export class WrittenIndex {
  readonly index: TreeIndex = new TreeIndex();
  readonly #image = new IndexImage(this.index.versions);
  #versionCount = 0;
  /** Whether the rows behind it follow from it, and {@link index} has them now. */
  isOfStore = false;

  /** The revision it is of. */
  get revision(): number {
    return this.#image.through;
  }

  /** The key from which on rows are read when a store opens with it. */
  get firstRowToRead(): Key {
    return rowKey(this.revision, 0, false);
  }

  /** Versions that it had when it was written down. */
  get versionCount(): number {
    return this.#versionCount;
  }

  /** `piece` must not change afterwards. */
  add(piece: Buffer): void {
    this.#image.add(piece);
  }

  /** See {@link IndexRestore.build}. */
  build(attach: (lease: LeaseId, key: Key) => void): Generator<void, LoadedIndex> {
    this.#versionCount = this.index.versions.size;
    return this.#image.build(attach);
  }
}

interface World {
  readonly clock: Clock;
  readonly leases: LeaseBook;
  readonly logger: Logger;
  readonly checksum: Checksum;
}

/**
 * The index of all rows, and each living key attached to the lease its newest version names. Rows
 * are read from `rows` unless `known` has them already. Rejects with CorruptionError.
 */
export async function restoreIndex(
  known: IndexRestore | WrittenIndex | undefined,
  rows: RowStore,
  world: World,
): Promise<TreeIndex> {
  if (known instanceof WrittenIndex) {
    const index = await continueIndex(known, rows, world);
    if (index !== undefined) return index;
    world.logger.warn('the index that was written down is not that of the store: reading all of it');
  }
  const { clock, leases, checksum } = world;
  const restore = known instanceof IndexRestore ? known : new IndexRestore(checksum);
  if (!restore.hasAll) {
    for (const _ of rows.scan(Number.POSITIVE_INFINITY, chunkLimits, (row) => restore.add(row))) await nextTurn(clock);
  }
  await adopt(restore, clock, (lease, key) => leases.attach(lease, key));
  return restore.index;
}

async function adopt(
  restore: Pick<IndexRestore, 'index' | 'build'>,
  clock: Clock,
  attach: (lease: LeaseId, key: Key) => void,
): Promise<void> {
  const building = restore.build(attach);
  let step = building.next();
  for (; step.done !== true; step = building.next()) await nextTurn(clock);
  for (const _ of restore.index.adopt(step.value)) await nextTurn(clock);
}

/**
 * Adds the rows behind a written index to it. Undefined when they contradict it: then it is of
 * another store.
 */
async function continueIndex(
  written: WrittenIndex,
  rows: RowStore,
  { clock, leases }: World,
): Promise<TreeIndex | undefined> {
  const { index, revision } = written;
  const leaseOf = new KeyMap<LeaseId>();
  await adopt(written, clock, (lease, key) => leaseOf.set(key, lease));
  if (!matchesSamples(index, rows, revision)) return undefined;
  // The rows of its last revision show that the store has come as far.
  let isReached = revision === 0;
  let fits = true;
  const add = (row: SoundRow): void => {
    isReached ||= row.main === revision;
    fits &&= row.main === revision ? isIndexed(index, row) : addLater(index, row, leaseOf);
  };
  for (const _ of rows.scan(Number.POSITIVE_INFINITY, chunkLimits, add, revision)) {
    if (!fits || !isReached) break;
    await nextTurn(clock);
  }
  if (!fits || !isReached) return undefined;
  for (const [key, lease] of leaseOf) leases.attach(lease, key);
  written.isOfStore = true;
  return index;
}

/**
 * Compares the index with rows from 1, 2, 4, … revisions before its last one. Copies of a data
 * directory share a prefix of their history, so recent revisions are the most likely to differ.
 */
function matchesSamples(index: TreeIndex, rows: RowStore, revision: number): boolean {
  let matches = true;
  const compare = (row: SoundRow): void => {
    matches &&= isIndexed(index, row);
  };
  for (let distance = 1; matches && distance < revision; distance *= 2) {
    try {
      rows.scan(revision, sampleLimits, compare, revision - distance).next();
    } catch (error) {
      // A corrupt row says nothing about the index. The scrubber reports it, sampled or not.
      if (!(error instanceof CorruptionError)) throw error;
    }
  }
  return matches;
}

/** Whether the index has this row under the row's key. */
function isIndexed(index: TreeIndex, row: SoundRow): boolean {
  const { from, to, facts } = readRow(row);
  const { main, sub, generation, sizeBytes } = facts;
  const { versions } = index;
  const id = index.findAny(row.record.toString('latin1', from, to), main);
  if (id === none || versions.main(id) !== main) return false;
  // A transaction can change one key twice, and the lookup finds the last change.
  if (versions.sub(id) !== sub) return versions.sub(id) > sub;
  if (generation === undefined) return versions.isTombstone(id);
  return (
    !versions.isTombstone(id) && versions.version(id) === generation.version && versions.sizeBytes(id) === sizeBytes
  );
}

/** Adds a row as the write did that it is of. False when it cannot have followed what is there. */
function addLater(index: TreeIndex, row: SoundRow, leaseOf: KeyMap<LeaseId>): boolean {
  const { from, to, facts } = readRow(row);
  const { main, sub, generation, lease, sizeBytes } = facts;
  const key = row.record.toString('latin1', from, to);
  if (generation === undefined && index.find(key, main) < 0) return false;
  const id = generation === undefined ? index.tombstone(key, main, sub) : index.put(key, main, sub);
  index.setSizeBytes(id, sizeBytes);
  if (lease === noLease) leaseOf.delete(key);
  else leaseOf.set(key, lease);
  const { versions } = index;
  return (
    generation === undefined ||
    (versions.created(id) === generation.created && versions.version(id) === generation.version)
  );
}

/** What the index needs of a row, and where its key lies in the record. */
function readRow(row: SoundRow): { readonly from: number; readonly to: number; readonly facts: RowFacts } {
  const { main, sub, record } = row;
  const reader = new Reader(record);
  let from = 0;
  let to = 0;
  let created = 0;
  let version = 0;
  let lease: LeaseId = noLease;
  // The value, most of the record, is passed over: KeyValue.decode would make a view of it and of
  // the key.
  while (reader.pos < record.length) {
    const tag = reader.tag();
    if (tag === Tag.key) {
      to = reader.delimited();
      from = reader.pos;
      reader.pos = to;
    } else if (tag === Tag.createRevision) created = reader.int64();
    else if (tag === Tag.version) version = reader.int64();
    else if (tag === Tag.lease) lease = reader.biguint();
    else reader.skip(tag);
  }
  const sizeBytes = checksumBytes + record.length;
  const facts: RowFacts = row.tombstone
    ? { main, sub, generation: undefined, lease: noLease, sizeBytes }
    : { main, sub, generation: { created, version }, lease, sizeBytes };
  return { from, to, facts };
}
