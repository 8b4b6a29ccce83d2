/**
 * An in-memory storage engine for one simulated process. Its commits take time and can be
 * interrupted by a crash.
 */
import { type CrashPoints, Deferred, type Key } from '@quorate/base';
import type { BackendView, Commit, Row, RowRange, RowVisit } from '../backend.ts';
import type { Bucket } from '../buckets.ts';
import type { Engine } from '../engine.ts';
import { MapRowCursor, type RowCursor, takeRows, visitRows } from '../row-cursor.ts';
import type { SortedMap } from '../sorted-map.ts';
import type { ChangeSet } from '../write-buffer.ts';
import type { MemoryStore, Rows } from './memory-store.ts';

/** An asynchronous step of a commit: making the batch visible, or making it durable. */
export type CommitStep = 'commit' | 'flush';

/** Calls `run` when a commit step completes. With a `failure`, the step has no effect and rejects. */
export type Schedule = (step: CommitStep, run: (failure?: Error) => void) => void;

export class MemoryEngine implements Engine {
  readonly #store: MemoryStore;
  readonly #crash: CrashPoints;
  readonly #schedule: Schedule;
  #alive = true;

  constructor(store: MemoryStore, crash: CrashPoints, schedule: Schedule) {
    this.#store = store;
    this.#crash = crash;
    this.#schedule = schedule;
    store.flushAll();
  }

  /** Marks the process as crashed, so that pending steps never run. */
  die(): void {
    this.#alive = false;
  }

  get(bucket: Bucket, key: Key): Buffer | undefined {
    const value = this.#store.rowsOf(bucket.id)?.get(key);
    return value === undefined ? undefined : Buffer.from(value);
  }

  cursor(bucket: Bucket, range: RowRange): RowCursor {
    return cursorOver(this.#store.rowsOf(bucket.id), range);
  }

  write(changes: ChangeSet): Commit {
    const done = new Deferred<void>();
    const durable = new Deferred<void>();
    const committed = (): void => {
      const id = this.#store.commit(changes);
      this.#crash.hit('backendAfterCommitBeforeFlush');
      done.resolve();
      this.#step('flush', () => flushed(id), durable);
    };
    const flushed = (id: number): void => {
      this.#store.flushThrough(id);
      this.#crash.hit('backendAfterFlush');
      durable.resolve();
    };
    this.#step('commit', committed, done);
    done.promise.catch(durable.reject);
    return { done: done.promise, durable: durable.promise };
  }

  sizeBytes(): number {
    return this.#store.sizeBytes;
  }

  sizeInUseBytes(): number {
    return this.#store.inUseBytes;
  }

  async estimateGapBytes(): Promise<number> {
    return this.#store.gapBytes;
  }

  rowCount(): number {
    return this.#store.rowCount;
  }

  openView(): BackendView {
    return new MemoryView(this.#store.share());
  }

  async close(): Promise<void> {}

  /**
   * Schedules `action`, which is skipped if the process crashes first. It may hit a crash point
   * itself.
   */
  #step(step: CommitStep, action: () => void, outcome: Deferred<void>): void {
    this.#schedule(step, (failure) => {
      if (!this.#alive) return;
      try {
        if (failure !== undefined) throw failure;
        action();
      } catch (error) {
        if (this.#alive) outcome.reject(error);
      }
    });
  }
}

class MemoryView implements BackendView {
  readonly #rows: Rows;

  constructor(rows: Rows) {
    this.#rows = rows;
  }

  range(bucket: Bucket, range: RowRange): Row[] {
    return takeRows(cursorOver(this.#rows[bucket.id], range), range.limit ?? Number.POSITIVE_INFINITY);
  }

  visit(bucket: Bucket, range: RowRange, visit: RowVisit): void {
    visitRows(cursorOver(this.#rows[bucket.id], range), range.limit ?? Number.POSITIVE_INFINITY, visit);
  }

  close(): void {}
}

function cursorOver(rows: SortedMap<Buffer> | undefined, range: RowRange): RowCursor {
  return rows === undefined ? noRows : new MapRowCursor(rows, range);
}

const noRows: RowCursor = { next: () => undefined, close: () => {} };
