/**
 * Bulk-loads the key index when a store opens: collects keys as bytes in runs, sorts and merges the
 * runs, and builds the tree bottom-up. This takes a third of the time of inserting keys one by one
 * and allocates no strings for them.
 *
 * Keys too long for a node are deduplicated and inserted at the end.
 */
import { invariant, type Key, KeyMap, type LeaseId, noLease } from '@quorate/base';
import { BTreeBuilder, type BuiltTree } from './btree-builder.ts';
import { KeyMerge, type MergedRow } from './key-merge.ts';
import { compareBytes, KeyRun, runRowsMax, type SortedRun } from './key-run.ts';
import { packedMax } from './packed-keys.ts';
import { type Generation, none, type VersionTable } from './version-table.ts';

/** The fields of a row other than its key. */
export interface RowMetadata {
  readonly main: number;
  readonly sub: number;
  /** Undefined for a tombstone. */
  readonly generation: Generation | undefined;
  readonly lease: LeaseId;
  readonly sizeBytes: number;
}

/** A tombstone that has not been compacted yet. */
export interface Tombstone {
  readonly key: Key;
  readonly id: number;
  readonly main: number;
}

/** A key longer than {@link packedMax}. */
export interface LongKey {
  readonly key: Key;
  /** Id of the key's latest version or tombstone. */
  newest: number;
}

/** The part of the history that compaction can remove. */
interface LoadedHistory {
  /** Ids of the versions that supersede an older one, in revision order. */
  readonly superseding: readonly Int32Array[];
  readonly sizeBytes: number;
}

/** The parts of the index. */
export interface LoadedIndex {
  /** The tree, which holds all keys except `longKeys`. */
  readonly tree: BuiltTree;
  readonly longKeys: readonly LongKey[];
  /** Tombstones in revision order. */
  readonly tombstones: readonly Tombstone[];
  /** The history, or just the number of versions if their ids count up from 0 in revision order. */
  readonly history: LoadedHistory | number;
}

/** Number of rows processed between yields. */
const sliceRows = 10_000;

/** Collects all rows in revision order and then builds the index. */
export class IndexLoader {
  readonly #versions: VersionTable;
  readonly #rowsPerRun: number;
  readonly #runs: SortedRun[] = [];
  #run: KeyRun | undefined;
  readonly #longKeys = new KeyMap<LongKey>();
  readonly #tombstones: Tombstone[] = [];
  /** Lease ids by version id, for versions that have a lease. */
  readonly #leases = new Map<number, LeaseId>();
  #count = 0;

  /** `versions` must be empty. */
  constructor(versions: VersionTable, rowsPerRun: number = runRowsMax) {
    invariant(versions.size === 0, 'the index is loaded twice');
    this.#versions = versions;
    this.#rowsPerRun = rowsPerRun;
  }

  /** Adds a row whose key is bytes [from, to) of `source`. */
  add(source: Buffer, from: number, to: number, fields: RowMetadata): void {
    const { main, sub, generation, lease, sizeBytes } = fields;
    const id = this.#versions.take();
    invariant(id === this.#count, 'ids of an empty index are not sequential', { id });
    this.#count++;
    this.#versions.setSizeBytes(id, sizeBytes);
    if (generation === undefined) this.#versions.setTombstone(id, main, sub, none);
    else this.#versions.setRestoredPut(id, main, sub, none, generation);
    let longKey: Key | undefined;
    if (to - from > packedMax) longKey = this.#addLong(source.toString('latin1', from, to), id);
    else this.#runFor(to - from).add(id, source, from, to);
    if (generation !== undefined) {
      if (lease !== noLease) this.#leases.set(id, lease);
    } else {
      this.#tombstones.push({ key: longKey ?? source.toString('latin1', from, to), id, main });
    }
  }

  /**
   * Links the versions of each key and builds the tree incrementally, calling `attach` for each
   * live key with a lease.
   */
  *build(attach: (lease: LeaseId, key: Key) => void): Generator<void, LoadedIndex> {
    if (this.#run !== undefined) this.#runs.push(this.#run.takeSorted(this.#versions));
    const versions = this.#versions;
    const builder = new BTreeBuilder();
    const add = (key: MergedRow): void => {
      builder.add(key, key.value, key.main);
      const lease = this.#leases.get(key.id);
      if (lease !== undefined) attach(lease, key.bytes.toString('latin1', key.start, key.end));
    };
    const merge = new KeyMerge(this.#runs);
    /** The previous row, which is the newest version of its key unless the next row has that key too. */
    let last: MergedRow | undefined;
    let rows = 0;
    for (let row = merge.current; row !== undefined; row = merge.current) {
      if (last !== undefined) {
        if (row.head === last.head && compareBytes(row, last, merge.shared) === 0) versions.chain(row.id, last.id);
        else add(last);
      }
      const { bytes, start, end, head, id, value, main } = row;
      last = { bytes, start, end, head, id, value, main };
      merge.advance();
      if (++rows % sliceRows === 0) yield;
    }
    if (last !== undefined) add(last);
    const longKeys = Array.from(this.#longKeys, ([, longKey]) => longKey);
    for (const { key: name, newest: id } of longKeys) {
      const lease = this.#leases.get(id);
      if (lease !== undefined) attach(lease, name);
    }
    return { tree: yield* builder.finish(), longKeys, tombstones: this.#tombstones, history: this.#count };
  }

  /** Adds a version of a long key and returns the shared key string. */
  #addLong(key: Key, id: number): Key {
    const known = this.#longKeys.get(key);
    if (known === undefined) {
      this.#longKeys.set(key, { key, newest: id });
      return key;
    }
    this.#versions.chain(id, known.newest);
    known.newest = id;
    return known.key;
  }

  /** Returns a run with space for a key of `keyBytes` bytes. */
  #runFor(keyBytes: number): KeyRun {
    this.#run ??= new KeyRun(this.#rowsPerRun);
    if (!this.#run.fits(keyBytes)) this.#runs.push(this.#run.takeSorted(this.#versions));
    return this.#run;
  }
}
