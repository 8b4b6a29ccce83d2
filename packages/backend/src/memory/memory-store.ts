/** The committed rows of an in-memory store, with an undo log to simulate power failures. */
import type { Key } from '@quorate/base';
import { bucketIdMax } from '../buckets.ts';
import { SortedMap } from '../sorted-map.ts';
import type { ChangeSet } from '../write-buffer.ts';

/** Sizes are rounded to lmdb's page size so that they behave similarly. */
const pageSizeBytes = 4096;
/** Simulated storage overhead per row. */
const rowOverheadBytes = 10;

/** Rows, indexed by bucket id. */
export type Rows = (SortedMap<Buffer> | undefined)[];

/** A commit that is not durable yet. */
interface Unflushed {
  /** A sequence number that increases with each commit. */
  readonly id: number;
  /** Undo records in the order of the changes. */
  readonly undo: readonly Undo[];
}

/** The previous value of a changed row. */
interface Undo {
  readonly bucketId: number;
  readonly key: Key;
  readonly value: Buffer | undefined;
}

export class MemoryStore {
  #rows: Rows = new Array(bucketIdMax + 1).fill(undefined);
  /** Whether a view references `#rows`, so that the next change must copy them first. */
  #shared = false;
  #usedBytes = 0;
  #gapBytes = 0;
  #highestInUseBytes = 0;
  /** Commits that are not durable yet, oldest first. */
  #unflushed: Unflushed[] = [];
  #lastCommitId = 0;

  /** The part of each removed row that stays in use, like the gaps in lmdb's pages. */
  gapFraction = 0;

  /** Returns a bucket's rows, which are valid until the next change. */
  rowsOf(bucketId: number): SortedMap<Buffer> | undefined {
    return this.#rows[bucketId];
  }

  /** Returns a copy-on-write snapshot of all rows. */
  share(): Rows {
    this.#shared = true;
    return this.#rows;
  }

  /** Applies the changes and returns the commit id. */
  commit(changes: ChangeSet): number {
    const undo: Undo[] = [];
    this.#unshare();
    for (const [bucketId, changed] of changes.perBucket()) {
      changed.forEach((key, change) => {
        undo.push({ bucketId, key, value: this.#rows[bucketId]?.get(key) });
        this.#set(bucketId, key, change ?? undefined);
      });
    }
    this.#unflushed.push({ id: ++this.#lastCommitId, undo });
    this.#highestInUseBytes = Math.max(this.#highestInUseBytes, this.inUseBytes);
    return this.#lastCommitId;
  }

  /** Marks a commit and all earlier ones as durable. */
  flushThrough(id: number): void {
    this.#unflushed = this.#unflushed.filter((commit) => commit.id > id);
  }

  /** Marks all commits as durable. */
  flushAll(): void {
    this.#unflushed = [];
  }

  losePower(keepCommits: number): void {
    const lost = this.#unflushed.slice(keepCommits);
    this.#unshare();
    for (const { undo } of lost.reverse()) {
      for (let i = undo.length - 1; i >= 0; i--) this.#set(undo[i]!.bucketId, undo[i]!.key, undo[i]!.value);
    }
    this.flushAll();
  }

  /** Returns a new store with the durable commits of this one. */
  durableCopy(): MemoryStore {
    const copy = new MemoryStore();
    copy.#rows = this.#rows.map((rows) => rows?.clone());
    copy.#usedBytes = this.#usedBytes;
    copy.#gapBytes = this.#gapBytes;
    copy.#unflushed = this.#unflushed;
    copy.losePower(0);
    return copy;
  }

  get rowCount(): number {
    return this.#rows.reduce((sum, rows) => sum + (rows?.size ?? 0), 0);
  }

  get gapBytes(): number {
    return this.#gapBytes;
  }

  get inUseBytes(): number {
    return (2 + Math.ceil((this.#usedBytes + this.#gapBytes) / pageSizeBytes)) * pageSizeBytes;
  }

  get sizeBytes(): number {
    return Math.max(this.#highestInUseBytes, this.inUseBytes);
  }

  #set(bucketId: number, key: Key, value: Buffer | undefined): void {
    let rows = this.#rows[bucketId];
    if (rows === undefined) {
      rows = new SortedMap();
      this.#rows[bucketId] = rows;
    }
    const former = rows.get(key);
    if (former !== undefined) this.#usedBytes -= key.length + former.length + rowOverheadBytes;
    if (value === undefined) {
      this.#gapBytes += Math.floor(this.gapFraction * (former?.length ?? 0));
      rows.delete(key);
      return;
    }
    this.#usedBytes += key.length + value.length + rowOverheadBytes;
    rows.set(key, value);
  }

  #unshare(): void {
    if (!this.#shared) return;
    this.#rows = this.#rows.map((rows) => rows?.clone());
    this.#shared = false;
  }
}
