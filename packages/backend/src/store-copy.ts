/**
 * Copies a store during concurrent writes, for defragmentation. It scans the rows in key order, in
 * slices, and replays commits to keys that it has already passed. Keys ahead of the scan need no
 * tracking, because it reads their latest values. It therefore holds no view, which would pin pages
 * for the entire copy, and buffers only the changes that arrive during one batch.
 */
import { type Clock, type Key, nextTurn, StorageError, sleep } from '@quorate/base';
import { allBuckets, type Bucket, bucketIdMax } from './buckets.ts';
import { bulkBatchBytes, bulkBatchRows, isBulkBatchFull } from './bulk-batch.ts';
import type { Engine } from './engine.ts';
import { formatBucket } from './format.ts';
import type { Change } from './row-cursor.ts';
import { ChangeSet } from './write-buffer.ts';

/** Maximum time to read before yielding to the event loop. */
const sliceMs = 2;
/** Number of rows between clock checks. */
const rowsPerClockCheck = 32;
/**
 * During the first pass, a batch that competed with writes to the source is followed by a pause of this
 * multiple of its duration, and at least `pauseMsMin`, to leave them disk bandwidth.
 */
const pauseFactor = 3;
const pauseMsMin = 5;
/**
 * Maximum number of changes left for the final step, when commits pause. It equals two commits at
 * the default batch limit.
 */
const remainderCount = 20_000;
/**
 * Limit on the bytes copied while catching up with writers, as a multiple of the initial size.
 * Beyond it, commits pause for the remainder if it is at most `remainderBytesMax`, because changes
 * staged during the pause stay in memory.
 */
const chaseFactor = 4;
const remainderBytesMax = 64 * 1024 * 1024;

/**
 * Limits of an expedited batch, which must not spend most of its time on syncs. Missed changes keep
 * the usual row limit, because each can dirty its own page.
 */
const expeditedBatch = { bytes: 4 * 1024 * 1024, rows: 8_000 } as const;

/** All buckets in storage order, including the format row. */
const copied: readonly Bucket[] = [formatBucket, ...allBuckets];

export interface StoreCopyOptions {
  readonly source: Engine;
  readonly copy: Engine;
  readonly clock: Clock;
  /** Returns whether the source has changes that are staged or being committed. */
  readonly hasPendingChanges: () => boolean;
  /** Called before each batch. If it throws, the copy is abandoned. */
  readonly checkFreeSpace?: (() => Promise<void>) | undefined;
}

export class StoreCopy {
  readonly #options: StoreCopyOptions;
  /** The scan position. Everything before `#from` in this bucket has been copied. */
  #bucketId = 0;
  #from: Key = '';
  /** Changes to keys behind the scan position that have not been copied yet. */
  #missed = new ChangeSet();
  /** Missed changes that are currently being copied. */
  #catchingUp: Iterator<[bucketId: number, key: Key, change: Change]> = [][Symbol.iterator]();
  #copiedBytes = 0;
  #sourceCommits = 0;
  #cancelled = false;
  #isExpedited = false;
  #failure: StorageError | undefined;

  constructor(options: StoreCopyOptions) {
    this.#options = options;
  }

  /** Records changes that the source has committed and made visible. */
  committed(changes: ChangeSet): void {
    this.#sourceCommits++;
    for (const [bucketId, changed] of changes.perBucket()) {
      if (bucketId > this.#bucketId) break;
      changed.forEach((key, change) => {
        if (bucketId < this.#bucketId || key < this.#from) this.#missed.setIn(bucketId, key, change);
      });
    }
  }

  /**
   * Copies concurrently with commits until only a small remainder is left. Resolves with false if
   * canceled, and rejects with StorageError if the source grows faster than it can be copied.
   */
  async follow(): Promise<boolean> {
    const { copy, clock, source, checkFreeSpace, hasPendingChanges } = this.#options;
    const firstBytes = source.sizeInUseBytes();
    while (!this.#cancelled) {
      const commitsBefore = this.#sourceCommits;
      const batch = await this.#nextBatch();
      if (checkFreeSpace !== undefined) await checkFreeSpace();
      const startedMs = clock.nowMs();
      if (batch.count > 0) await copy.write(batch).durable;
      const tookMs = clock.nowMs() - startedMs;
      this.#copiedBytes += batch.bytes;
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#atEnd && this.#missed.count <= remainderCount) return !this.#cancelled;
      if (this.#copiedBytes > chaseFactor * firstBytes + bulkBatchBytes) {
        const missingBytes = source.sizeInUseBytes() - copy.sizeInUseBytes() + this.#missed.bytes;
        if (missingBytes <= remainderBytesMax) return !this.#cancelled;
        throw new StorageError('backend', 'write', 'the store is written to faster than it can be copied');
      }
      const hasWriters = this.#sourceCommits > commitsBefore || hasPendingChanges();
      if (hasWriters && !this.#isExpedited && this.#copiedBytes <= firstBytes)
        await sleep(clock, Math.max(pauseMsMin, pauseFactor * tookMs));
    }
    return false;
  }

  /** Copies the remainder. Commits to the source must be paused. Rejects if the disk has too little space for it. */
  async finish(): Promise<void> {
    const { checkFreeSpace, copy } = this.#options;
    for (;;) {
      const batch = await this.#nextBatch();
      if (batch.count === 0) return;
      // Few changes are left, but they can be large.
      if (checkFreeSpace !== undefined) await checkFreeSpace();
      await copy.write(batch).durable;
    }
  }

  /** Stops {@link follow} after the current batch. */
  cancel(): void {
    this.#cancelled = true;
  }

  /** Makes {@link follow} reject after the current batch. */
  fail(error: StorageError): void {
    this.#failure = error;
  }

  /** Stops pausing between batches, and makes them larger. */
  expedite(): void {
    this.#isExpedited = true;
  }

  /** The bytes in use in the copy. */
  get sizeBytes(): number {
    return this.#options.copy.sizeInUseBytes();
  }

  get #atEnd(): boolean {
    return this.#bucketId > bucketIdMax;
  }

  /** Builds the next batch from missed changes first, and then from the scan. */
  async #nextBatch(): Promise<ChangeSet> {
    const batch = new ChangeSet();
    if (!this.#catchUp(batch)) return batch;
    while (!this.#isFull(batch) && !this.#atEnd) {
      this.#readRows(batch);
      await nextTurn(this.#options.clock);
    }
    return batch;
  }

  /** Adds missed changes to `batch`, and returns whether all of them fit. */
  #catchUp(batch: ChangeSet): boolean {
    while (!this.#isFull(batch) && batch.count < bulkBatchRows) {
      const next = this.#catchingUp.next();
      if (next.done !== true) {
        batch.setIn(...next.value);
        continue;
      }
      if (this.#missed.count === 0) return true;
      this.#catchingUp = this.#missed.all();
      this.#missed = new ChangeSet();
    }
    return false;
  }

  /** Continues the scan for one time slice. */
  #readRows(batch: ChangeSet): void {
    const { source, clock } = this.#options;
    const bucket = copied.find(({ id }) => id >= this.#bucketId);
    if (bucket === undefined) {
      this.#bucketId = bucketIdMax + 1;
      return;
    }
    if (bucket.id > this.#bucketId) this.#from = '';
    this.#bucketId = bucket.id;
    const untilMs = clock.nowMs() + sliceMs;
    const rows = source.cursor(bucket, { from: this.#from });
    try {
      for (let n = 1; !this.#isFull(batch); n++) {
        const row = rows.next();
        if (row === undefined) {
          this.#bucketId = bucket.id + 1;
          this.#from = '';
          return;
        }
        batch.set(bucket, row.key, row.value);
        // Resume at the smallest possible next key.
        this.#from = `${row.key}\0`;
        if (n % rowsPerClockCheck === 0 && clock.nowMs() >= untilMs) return;
      }
    } finally {
      rows.close();
    }
  }

  #isFull({ count, bytes }: ChangeSet): boolean {
    if (!this.#isExpedited) return isBulkBatchFull(count, bytes);
    return bytes >= expeditedBatch.bytes || count >= expeditedBatch.rows;
  }
}
