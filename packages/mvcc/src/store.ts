/**
 * The store of keys with their history: its current and its compact revision, reads, writes,
 * compactions. Rows live in the backend, the index in memory; opening rebuilds the index from the
 * rows.
 *
 * All of it is synchronous but opening, the background part of compaction, and hashing. One write
 * transaction is open at a time, from write() to its end(), with no await in between.
 */
import { type Backend, buckets, type LentFile } from '@quorate/backend';
import { invariant, type Key, type LeaseId } from '@quorate/base';
import { KeyValue, KvError } from '@quorate/proto';
import { Compactor, compactionMarks, neverCompacted, readCompactionMarks } from './compaction.ts';
import { hashHistory } from './hash.ts';
import { encodeIndex } from './index/index-image.ts';
import type { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import { type IndexRestore, restoreIndex, type WrittenIndex } from './index-restore.ts';
import { StoreMetrics } from './metrics.ts';
import { type PinnedRead, StorePinnedRead } from './pinned-read.ts';
import { RangeCounts } from './range-counts.ts';
import { type StoreParts, StoreReadTxn } from './read-txn.ts';
import { encodeMark } from './revision.ts';
import { RowStore, type ScanLimits } from './row-store.ts';
import { scrub, scrubOthers } from './scrub.ts';
import type {
  ChangeListener,
  Compaction,
  CompactionOptions,
  HashResult,
  PastChanges,
  ReadTxn,
  ScrubSlice,
  StoreOptions,
  WriteTxn,
} from './types.ts';
import { readChanges, readRest } from './watch/changes.ts';
import { StoreWriteTxn } from './write-txn.ts';

/** etcd's: --compaction-batch-limit, --compaction-sleep-interval. */
const compactionDefaults: CompactionOptions = { batchLimit: 1000, sleepMs: 10 };

/** The revision of a store nothing was ever written to. */
const firstRevision = 1;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** A multi-version key-value store over a backend. */
export class Store {
  readonly #options: StoreOptions;
  readonly #backend: Backend;
  readonly #parts: Mutable<StoreParts>;
  readonly #compactor: Compactor;
  readonly #listeners = new Set<ChangeListener>();
  readonly #compactionListeners = new Set<(revision: number) => void>();
  #writing: WriteTxn | undefined;
  #closed = false;

  private constructor(options: StoreOptions, index: TreeIndex) {
    const { backend, checksum, clock, crash, logger, meter, onFatal } = options;
    const rows = new RowStore(backend, checksum);
    const metrics = new StoreMetrics(meter, this);
    const compaction = { ...compactionDefaults, ...options.compaction };
    const compactorParts = { backend, index, rows, clock, crash, logger, metrics, onFatal, options: compaction };
    this.#options = options;
    this.#backend = backend;
    this.#parts = {
      index,
      counts: new RangeCounts(index),
      rows,
      metrics,
      currentRevision: firstRevision,
      compactRevision: neverCompacted,
    };
    this.#compactor = new Compactor(compactorParts);
  }

  /**
   * Rebuilds the index from the rows of `backend`, attaches keys to their leases, and resumes a
   * compaction that a crash or stop interrupted. `known` may have seen these rows while the backend
   * was opened, or those up to some revision. Throws CorruptionError for damaged rows.
   */
  static async open(options: StoreOptions, known?: IndexRestore | WrittenIndex): Promise<Store> {
    const { backend, checksum, clock } = options;
    const startedMs = clock.nowMs();
    const store = new Store(options, await restoreIndex(known, new RowStore(backend, checksum), options));
    store.#resume(startedMs);
    return store;
  }

  /**
   * The revision of the last transaction that changed something; 1 when there was none. Never below
   * the compact revision.
   */
  get currentRevision(): number {
    return this.#parts.currentRevision;
  }

  /** Reads below it are refused; -1 when never compacted. */
  get compactRevision(): number {
    return this.#parts.compactRevision;
  }

  /** Living keys. */
  get keyCount(): number {
    return this.#parts.index.keyCount;
  }

  /** Versions of all keys, and tombstones: as many as rows. */
  get versionCount(): number {
    return this.#parts.index.versions.size;
  }

  /** Versions behind newer ones, and tombstones, until a compaction has removed them. */
  get historyCount(): number {
    return this.#parts.index.historyCount;
  }

  /** Bytes of their rows. */
  get historyBytes(): number {
    return this.#parts.index.historyBytes;
  }

  /**
   * The revision to compact to for the oldest `count` of these versions to go; the current one when
   * there are not so many.
   */
  revisionOfHistory(count: number): number {
    return this.#parts.index.revisionOfHistory(count) ?? this.currentRevision;
  }

  /** Whether rows of an earlier compaction are still being removed. */
  get isCompacting(): boolean {
    return this.#compactor.isBusy;
  }

  /** A view at the current revision. Nothing to close. */
  read(): ReadTxn {
    this.#checkOpen();
    return new StoreReadTxn(this.#parts);
  }

  /** A view at the current revision that no compaction can overtake. The caller must release it. */
  pin(): PinnedRead {
    this.#checkOpen();
    return new StorePinnedRead(this.#parts, this.#compactor);
  }

  /** Where the committed rows are, for other threads; undefined for a store that is in no file. */
  lendFile(): LentFile | undefined {
    this.#checkOpen();
    return this.#backend.lendFile();
  }

  /** Begins the one write transaction. */
  write(): WriteTxn {
    this.#checkOpen();
    invariant(this.#writing === undefined, 'write transaction begun before the one before it ended');
    const txn = new StoreWriteTxn(this.#parts, this.#options.leases, this.#finishTxn);
    this.#writing = txn;
    return txn;
  }

  /**
   * Forgets history: reads below `revision` fail from now on. Throws KvError `compacted` when it is
   * not above the compact revision and `futureRev` when it is above the current one. (So compacting
   * a fresh store to 0 works once, as in etcd.)
   */
  compact(revision: number): Compaction {
    this.#checkOpen();
    invariant(this.#writing === undefined, 'compaction inside a write transaction');
    if (revision <= this.compactRevision) throw new KvError('compacted');
    if (revision > this.currentRevision) throw new KvError('futureRev');
    this.#parts.compactRevision = revision;
    this.#backend.put(buckets.meta, compactionMarks.scheduled, encodeMark(revision));
    this.#options.crash.hit('compactAfterSchedule');
    const compaction = this.#compactor.schedule(revision);
    for (const listener of this.#compactionListeners) listener(revision);
    return compaction;
  }

  /**
   * Lets compactions go on without pauses, and faster than writers add to the history, until it is
   * taken back.
   */
  hurryCompaction(hurries: boolean): void {
    this.#compactor.hurries = hurries;
  }

  /**
   * Hashes the history up to `revision` (0: the current one; up to a negative one there is
   * nothing), in slices. Equal on members with equal revision and compact revision, however far
   * their compactors are. Rejects with KvError `compacted`, `futureRev`, or `stopped` when the
   * store closes meanwhile; a corrupt row also goes to onFatal. `checkCanceled` runs between slices
   * and aborts the hash by throwing a KvError.
   */
  async hashKv(revision: number, checkCanceled?: () => void): Promise<HashResult> {
    this.#checkOpen();
    const { compactRevision, currentRevision } = this;
    if (revision > 0 && revision < compactRevision) throw new KvError('compacted');
    if (revision > currentRevision) throw new KvError('futureRev');
    const { clock, checksum, onFatal } = this.#options;
    const startedMs = clock.nowMs();
    const checkOpen = (): void => {
      if (this.#closed) throw new KvError('stopped');
      checkCanceled?.();
    };
    const parts = { index: this.#parts.index, rows: this.#parts.rows, clock, checksum, checkOpen };
    this.#compactor.hold(compactRevision);
    try {
      return await hashHistory(parts, { revision: revision === 0 ? currentRevision : revision, compactRevision });
    } catch (error) {
      // The caller gets the error as an answer; damage must be reported to the process all the
      // same.
      if (!(error instanceof KvError)) onFatal(error);
      throw error;
    } finally {
      this.#compactor.release(compactRevision);
      this.#parts.metrics.hashSeconds.observe((clock.nowMs() - startedMs) / 1000);
    }
  }

  /**
   * Looks through all rows once, a slice at each step: take the next when there is time. Its steps
   * throw CorruptionError for rows that are damaged, missing, or not where the index says.
   */
  *scrub(): Generator<ScrubSlice> {
    for (const slices of [scrub(this.#parts), scrubOthers(this.#backend)]) {
      for (const slice of slices) {
        yield slice;
        this.#checkOpen();
      }
    }
  }

  /**
   * Calls `listener` at the end of every transaction that changes something. Returns what takes it
   * off again.
   */
  onChanges(listener: ChangeListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Changes of whole revisions from `from` on, about as many as `limits` allows, in order; of a
   * revision that is larger than that the first ones. `from` must not be below the compact
   * revision; beyond the current one there is nothing.
   */
  changesFrom(from: number, limits: ScanLimits): PastChanges {
    this.#checkOpen();
    const { compactRevision, currentRevision } = this;
    invariant(from >= compactRevision, 'history asked for that is compacted', { from, compactRevision });
    return readChanges(this.#parts.rows, { from, through: currentRevision }, limits);
  }

  /** The changes of a large revision from position `sub` on, about as many as `limits` allows. */
  changesOf(main: number, sub: number, limits: ScanLimits): PastChanges {
    this.#checkOpen();
    return readRest(this.#parts.rows, { main, sub }, limits);
  }

  /** Calls `listener` with the revision of every compaction from now on, when it takes effect. */
  onCompaction(listener: (revision: number) => void): void {
    this.#compactionListeners.add(listener);
  }

  /**
   * The record of `key` as it was at `revision`; undefined when it did not exist or compaction has
   * passed that.
   */
  recordAt(key: Key, revision: number): Buffer | undefined {
    this.#checkOpen();
    if (revision < this.compactRevision) return undefined;
    const { index, rows } = this.#parts;
    const id = index.find(key, revision);
    return id === none ? undefined : rows.read(index.versions.main(id), index.versions.sub(id));
  }

  /**
   * The index as it is now in pieces, for a {@link WrittenIndex} of a later opening, and undefined
   * between two where others may run. Of a store that is closed too. No version may be removed
   * until it is complete; it is good as long as no compaction goes beyond its revision, behind
   * which keys may have been deleted without a trace. Undefined while a transaction is open.
   */
  imageOfIndex(): Generator<Buffer | undefined> | undefined {
    if (this.#writing !== undefined) return undefined;
    const { leases } = this.#options;
    const { index, rows } = this.#parts;
    const { versions } = index;
    // A later version may have moved the key to another lease, and may be lost in a crash.
    const before = (id: number): LeaseId => KeyValue.decode(rows.read(versions.main(id), versions.sub(id))).lease;
    return encodeIndex(index, (key, id, isNewest) => (isNewest ? leases.leaseOf(key) : before(id)));
  }

  /** Every key in the index with its versions, as text: for tests and for looking into a store. */
  dumpIndex(): Iterable<string> {
    return this.#parts.index.dump();
  }

  /** Stops background work. The backend stays open: it belongs to the caller. Idempotent. */
  close(): void {
    this.#closed = true;
    this.#compactor.stop();
  }

  /** A function of its own, because one made for every transaction would be garbage after it. */
  readonly #finishTxn = (txn: WriteTxn): void => {
    this.#writing = undefined;
    if (!txn.changed) return;
    this.#parts.currentRevision++;
    for (const listener of this.#listeners) listener(this.currentRevision, txn.changes);
  };

  /** Goes on from what the index and the marks in the backend say. */
  #resume(startedMs: number): void {
    const { clock, logger } = this.#options;
    const { versions } = this.#parts.index;
    const { scheduled, finished } = readCompactionMarks(this.#backend);
    const compactRevision = Math.max(scheduled, finished);
    this.#parts.compactRevision = compactRevision;
    this.#parts.currentRevision = Math.max(firstRevision, versions.newestMain, compactRevision);
    // An index that was written down may have versions whose rows are gone: they go as all others.
    if (scheduled > finished || this.#parts.index.hasToCollect(finished)) this.#compactor.schedule(scheduled);
    logger.info('restored key-value store', {
      revision: this.currentRevision,
      compactRevision,
      keys: this.keyCount,
      rows: versions.size,
      durationMs: clock.nowMs() - startedMs,
    });
  }

  #checkOpen(): void {
    invariant(!this.#closed, 'store used after close');
  }
}
