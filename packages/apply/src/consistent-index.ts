/**
 * The consistent index is the last log entry whose effects are in the store, and ensures that a
 * restart applies no entry twice. It is committed atomically with those effects. The cluster
 * configuration at that entry is stored with it, for Raft to restart from.
 *
 * Rows in the `meta` bucket:
 *
 * | key | value |
 * |---|---|
 * | `consistent_index` | index and term, 8 bytes each, big-endian, then the same 16 bytes inverted |
 * | `conf_state` | raftpb.ConfState; absent before the first configuration change |
 *
 * The inverted copy detects corruption, because LMDB has no checksums. With a wrong index, entries
 * would be applied twice or skipped, and the member would silently diverge.
 */
import { type Backend, buckets, type Row } from '@quorate/backend';
import { CorruptionError, invariant, type Key } from '@quorate/base';
import { ConfState } from '@quorate/proto';

export const consistentIndexKey = 'consistent_index';
const confStateKey = 'conf_state';
/** Size of the index and term, not counting the inverted copy. */
const indexBytes = 16;
const twoTo32 = 0x1_0000_0000;

/** The log position of a stored state. */
export interface StoredIndex {
  /** Index of the last applied entry, or 0 for a new store. */
  readonly index: number;
  readonly term: number;
  /** The cluster configuration as of that entry. */
  readonly confState: ConfState;
}

/** Reads the consistent index of a store or view. Throws CorruptionError if it is invalid. */
export function readConsistentIndex(store: Pick<Backend, 'range'>): StoredIndex {
  const row = rowOf(store, consistentIndexKey);
  const conf = rowOf(store, confStateKey);
  const confState = conf === undefined ? ConfState.create() : ConfState.decode(conf.value);
  if (row === undefined && conf !== undefined) {
    throw new CorruptionError('backend', 'cluster configuration is stored without a consistent index', {});
  }
  if (row === undefined) return { index: 0, term: 0, confState };
  return { ...parseConsistentIndex(row.value), confState };
}

/** Decodes the row {@link consistentIndexKey}. Throws CorruptionError. */
export function parseConsistentIndex(value: Buffer): Pick<StoredIndex, 'index' | 'term'> {
  const index = isComplete(value) ? readUint64(value, 0) : Number.NaN;
  const term = isComplete(value) ? readUint64(value, 8) : Number.NaN;
  if (!Number.isSafeInteger(index) || !Number.isSafeInteger(term)) {
    throw new CorruptionError('backend', 'invalid consistent index', { value: value.toString('hex') });
  }
  return { index, term };
}

/** The consistent index of a running member; the only writer of these rows. */
export class ConsistentIndex implements StoredIndex {
  readonly #backend: Backend;
  #index: number;
  #term: number;
  #stagedIndex: number;
  #confState: ConfState;

  /** Loads the index from `backend`. Throws CorruptionError if it is invalid. */
  constructor(backend: Backend) {
    const { index, term, confState } = readConsistentIndex(backend);
    this.#backend = backend;
    this.#index = index;
    this.#stagedIndex = index;
    this.#term = term;
    this.#confState = confState;
  }

  get index(): number {
    return this.#index;
  }

  get term(): number {
    return this.#term;
  }

  get confState(): ConfState {
    return this.#confState;
  }

  /** Throws FatalError when `entry` is not the next one. */
  mustBeFollowedBy({ index, term }: { readonly index: number; readonly term: number }): void {
    invariant(index === this.#index + 1, 'committed entries have a gap', { applied: this.#index, index });
    invariant(term >= this.#term, 'entry term decreased', { index, from: this.#term, to: term });
  }

  /**
   * Advances to `entry` after all its changes are staged. Call {@link stage} before the next
   * commit. Throws FatalError if `entry` is not the next one.
   */
  moveTo(entry: { readonly index: number; readonly term: number }): void {
    this.mustBeFollowedBy(entry);
    this.#index = entry.index;
    this.#term = entry.term;
  }

  /** Stages the current index if it has changed. One call covers any number of entries. */
  stage(): void {
    const index = this.#index;
    if (index === this.#stagedIndex) return;
    this.#stagedIndex = index;
    const { key, value } = consistentIndexRow({ index, term: this.#term });
    this.#backend.put(buckets.meta, key, value);
  }

  /** Stages a new configuration. Call it while applying the entry that changed it. */
  setConfState(confState: ConfState): void {
    this.#confState = confState;
    this.#backend.put(buckets.meta, confStateKey, ConfState.encode(confState));
  }
}

/** Encodes the `meta` row that holds the consistent index. */
export function consistentIndexRow({ index, term }: { readonly index: number; readonly term: number }): Row {
  const value = Buffer.allocUnsafe(2 * indexBytes);
  writeUint64(value, index, 0);
  writeUint64(value, term, 8);
  for (let i = 0; i < indexBytes; i++) value[indexBytes + i] = ~value[i]!;
  return { key: consistentIndexKey, value };
}

function rowOf(store: Pick<Backend, 'range'>, key: Key): Row | undefined {
  return store.range(buckets.meta, { from: key, to: `${key}\0`, limit: 1 })[0];
}

/** Returns whether the value and its inverted copy are both present and agree. */
function isComplete(value: Buffer): boolean {
  if (value.length !== 2 * indexBytes) return false;
  for (let i = 0; i < indexBytes; i++) {
    if ((value[i]! ^ value[indexBytes + i]!) !== 0xff) return false;
  }
  return true;
}

function readUint64(bytes: Buffer, at: number): number {
  return bytes.readUInt32BE(at) * twoTo32 + bytes.readUInt32BE(at + 4);
}

function writeUint64(bytes: Buffer, value: number, at: number): void {
  bytes.writeUInt32BE(Math.floor(value / twoTo32), at);
  bytes.writeUInt32BE(value >>> 0, at + 4);
}
