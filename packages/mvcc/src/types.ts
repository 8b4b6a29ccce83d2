/** Interfaces of the MVCC store: read and write transactions, changes and options. */
import type { Backend, RowRun } from '@quorate/backend';
import type { Clock, CrashPoints, Key, LeaseId, Logger, Meter, Steps } from '@quorate/base';

/**
 * Returns the CRC-32C (Castagnoli) of `bytes`, continuing from `seed` (initially 0), as a signed or
 * unsigned 32-bit integer.
 */
export type Checksum = (bytes: Buffer, seed: number) => number;

/** Options for a range read. */
export interface RangeOptions {
  /** Revision to read at; absent, 0 or negative means the transaction's own. */
  readonly revision?: number | undefined;
  /** Maximum number of rows; absent, 0 or negative means no limit. It does not affect the count. */
  readonly limit?: number | undefined;
  /**
   * Stop after the row that reaches this many bytes of records: at least one row is returned.
   * Absent means no such limit.
   */
  readonly sizeBytesMax?: number | undefined;
  /**
   * Stop after visiting this many keys, live or not, so a result may be empty yet incomplete.
   * Absent means no limit.
   */
  readonly keysMax?: number | undefined;
  /** Return only the count, without rows. */
  readonly countOnly?: boolean | undefined;
  /** Leave `count` at 0, for later slices of a range whose count is already known. */
  readonly skipCount?: boolean | undefined;
  /** Return rows in descending key order. */
  readonly descending?: boolean | undefined;
}

/** The versions of a range, as the index alone gives them. */
export interface FoundRange {
  readonly ids: readonly number[];
  /** Whether the limit left out any key. */
  readonly more: boolean;
  /** The number of keys regardless of the limit. With `skipCount`, it is the number of ids. */
  readonly count: number;
}

/** The result of a range read. */
export interface RangeResult<Row = Buffer> {
  /**
   * Encoded mvccpb.KeyValue messages in key order, with checksums verified and stripped. They must
   * not be modified.
   */
  readonly rows: readonly Row[];
  /** Number of live keys in the whole range at the revision read, regardless of limits. */
  readonly count: number;
  /** The current revision of the view or write transaction, even if an older one was read. */
  readonly revision: number;
  /**
   * The key to resume from if a limit truncated the result, or undefined. Continue an ascending
   * range with `range(next, end, …)` and a descending one with `range(key, next + '\0', …)`, at the
   * same explicit revision.
   */
  readonly next: Key | undefined;
}

/** The metadata of a key version that is available from the index. */
export interface KeyVersion {
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/** A live version in the index. Its `id` is valid until the revision that was read is compacted. */
export interface StoredVersion extends KeyVersion {
  readonly id: number;
  /** The size of its record. */
  readonly sizeBytes: number;
}

/** Receives the sizes of a key and of its record. Returns false to stop the scan. */
export type SizeVisit = (keyBytes: number, recordBytes: number) => boolean;

/**
 * A read view at one revision. It stays valid across event loop iterations: later writes are
 * invisible, and once its revision is compacted, reads throw KvError `compacted`.
 */
export interface ReadTxn {
  /** The revision of the view. */
  readonly revision: number;
  /** The store's current compact revision, or -1 if it was never compacted. */
  readonly compactRevision: number;
  /**
   * Reads the keys in [key, end) in byte order. An absent or empty `end` selects only `key`, `'\0'`
   * means no upper bound, and an end at or below `key` selects nothing. Throws KvError `compacted`
   * or `futureRev`, and CorruptionError for a missing or corrupt row.
   */
  range(key: Key, end: Key | undefined, options?: RangeOptions): RangeResult;
  /** Like {@link range}, but reads only the index. `sizeBytesMax` counts the rows' stored size. */
  versions(key: Key, end: Key | undefined, options?: RangeOptions): RangeResult<StoredVersion>;
  /**
   * Reads the record of a version that {@link versions} found at `revision`. Throws the errors of
   * {@link range}.
   */
  recordOf(id: number, revision: number): Buffer;
  /**
   * Counts the keys of a range at `revision`, in steps of about `keysMax` keys, because keys
   * changed since then must be scanned. Any step may throw the errors of {@link range}.
   */
  countInSteps(key: Key, end: Key, revision: number, keysMax: number): Steps<number>;
  /**
   * Passes the key length and record size of each key of a range at `revision` to `visit`, in key
   * order, until it returns false. Reads only the index. Throws the errors of {@link range}.
   */
  sizes(key: Key, end: Key | undefined, visit: SizeVisit, revision?: number): void;
  /**
   * Returns a key's metadata without reading its row, or undefined if the key does not exist.
   * Throws KvError `compacted`.
   */
  versionOf(key: Key): KeyVersion | undefined;
  /**
   * Reads the oldest or newest keys of a range without scanning it. Returns undefined if the range
   * has to be scanned, for example because it is short.
   */
  rangeByCreation(query: CreateOrderQuery): CreateOrderRows | undefined;
}

/**
 * The store's single write transaction. It reads its own writes. Nothing reaches the backend before
 * {@link end}, so a transaction aborted by an error leaves no trace there, and the store does not
 * allow another one afterward.
 */
export interface WriteTxn extends ReadTxn {
  /**
   * The revision that reads see: the store's until the first change, then the transaction's new
   * revision.
   */
  readonly revision: number;
  /**
   * Writes a version of `key` and replaces its lease with `lease` (0n for none). Returns the
   * transaction's revision.
   */
  put(key: Key, value: Uint8Array, lease: LeaseId): number;
  /**
   * Deletes the keys of a range, given as in {@link ReadTxn.range}, in key order. Returns the
   * number deleted.
   */
  deleteRange(key: Key, end: Key | undefined): number;
  /**
   * Like {@link deleteRange}, in steps of about `keysMax` keys. Between steps, the store can be
   * read and compacted, and readers see the previous state.
   */
  deleteInSteps(key: Key, end: Key | undefined, keysMax: number): Steps<number>;
  /** Deletes distinct live keys in the given order, in less memory than individual deletes. */
  deleteKeys(keys: readonly Key[]): void;
  /** Whether anything was written or deleted. */
  readonly changed: boolean;
  /** The changes so far, in order. */
  readonly changes: readonly Change[];
  /**
   * Stages the rows and, if anything changed, advances the store's revision and notifies listeners.
   * Call it once.
   */
  end(): void;
}

/** A read of the oldest or newest keys of a range. */
export interface CreateOrderQuery {
  readonly key: Key;
  /** Exclusive end, or `'\0'` for no upper bound. */
  readonly end: Key;
  readonly descending: boolean;
  readonly limit: number;
  /** Ignores keys that were created later. */
  readonly maxCreateRevision: number;
}

/** The result of {@link ReadTxn.rangeByCreation}. */
export interface CreateOrderRows {
  /** Encoded records in the requested order, with ties in key order. */
  readonly rows: readonly Buffer[];
  /** Number of keys in the range, including those that were created later. */
  readonly count: number;
  /** Whether more keys match than the limit allows. */
  readonly more: boolean;
}

/** A change to one key, from which watch events are built. */
export interface Change {
  readonly type: 'put' | 'delete';
  readonly key: Key;
  /**
   * The encoded mvccpb.KeyValue of the new version. For a delete, it has only the key and mod
   * revision, as in etcd's events.
   */
  readonly record: Buffer;
  readonly modRevision: number;
  /** Position among the changes of its revision, from 0. */
  readonly sub: number;
  /** Whether a put creates its key. Only the changes that a {@link ChangeListener} gets have it. */
  readonly isCreation?: boolean;
}

/**
 * A batch of history: the changes of complete revisions, or part of a revision that is too large
 * for one batch.
 */
export interface PastChanges {
  readonly changes: readonly Change[];
  /** The last revision covered, even if it has no change in this batch. */
  readonly through: number;
  /** The sub revision at which `through` continues, or undefined if it is complete. */
  readonly rest: number | undefined;
}

/**
 * Called synchronously at the end of each transaction that changed something; must not write to the
 * store.
 */
export type ChangeListener = (revision: number, changes: readonly Change[]) => void;

/** Tracks which lease each key is attached to. The store reports changes to it. */
export interface LeaseAttachments {
  /** The lease of a key, 0n for none. */
  leaseOf(key: Key): LeaseId;
  attach(lease: LeaseId, key: Key): void;
  detach(lease: LeaseId, key: Key): void;
  /** Iterates over the attached keys. It tolerates changes, and may omit the keys that they affect. */
  attachments(): Iterable<readonly [Key, LeaseId]>;
}

/** A no-op implementation for stores without leases. */
export const noLeases: LeaseAttachments = {
  leaseOf: () => 0n,
  attach: () => {},
  detach: () => {},
  attachments: () => [],
};

/** A serialization of the key index that is in progress. */
export interface IndexImageWriter {
  /** Yields borrowed pieces, or undefined where the caller may pause. Must not be resumed after {@link end}. */
  readonly pieces: Generator<Buffer | undefined>;
  /** Lets compactions continue. `isSaved` means that all pieces were stored. Only the first call counts. */
  end(isSaved: boolean): void;
}

/** Pacing options for physical compaction. */
export interface CompactionOptions {
  /** Returns how many removals the disk has space for in one commit. Default: no limit. */
  readonly commitRowsMax?: () => number;
  /** Versions removed per slice. Default 1,000 (etcd: --compaction-batch-limit). */
  readonly batchLimit: number;
  /** Pause between slices in milliseconds. Default 10 (etcd: --compaction-sleep-interval). */
  readonly sleepMs: number;
}

/** A compaction in progress. */
export interface Compaction {
  /**
   * Resolves when the removal of all compacted rows is committed, or rejects with KvError `stopped`
   * if the store closes first. Only `physical` requests wait for this; readers see the compaction
   * immediately.
   */
  readonly done: Promise<void>;
}

/** The hash of the history, as returned by Maintenance.HashKV. */
export interface HashResult {
  /** CRC-32C, unsigned. */
  readonly hash: number;
  /** The revision hashed. */
  readonly hashRevision: number;
  /** The compact revision used for the hash, or -1 if the store was never compacted. */
  readonly compactRevision: number;
}

/** The result of one scrub step. */
export interface ScrubSlice {
  readonly rows: number;
  readonly sizeBytes: number;
  /** Predicts the rows that the next step will read. */
  readonly next?: () => RowRun[];
}

/** Options and dependencies of a store. */
export interface StoreOptions {
  readonly backend: Backend;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly crash: CrashPoints;
  readonly leases: LeaseAttachments;
  readonly checksum: Checksum;
  readonly compaction?: Partial<CompactionOptions> | undefined;
  /** Called when compaction or hashing hits a fatal error. */
  readonly onFatal: (error: unknown) => void;
}
