/**
 * Holds changes that are staged or being committed. Readers check here first, so a change is
 * continuously visible from the moment it is staged. Within a layer, only the last change to each
 * key is kept.
 */
import { invariant, type Key } from '@quorate/base';
import type { ManyPuts, RowRange } from './backend.ts';
import { type Bucket, bucketIdMax } from './buckets.ts';
import { type Change, MapCursor, MergedCursor, type RowCursor } from './row-cursor.ts';
import { SortedMap } from './sorted-map.ts';

/** The changes that one commit writes. */
export class ChangeSet {
  /** Changes, indexed by bucket id. */
  readonly #buckets: (SortedMap<Change> | undefined)[] = new Array(bucketIdMax + 1).fill(undefined);
  /** Number of changed keys. */
  count = 0;
  /** Total size of the changed keys and their values. */
  bytes = 0;

  /** Returns the changes to one bucket, or undefined if there are none. */
  of(bucket: Bucket): SortedMap<Change> | undefined {
    return this.#buckets[bucket.id];
  }

  /** Yields each changed bucket with its changes, in id order. */
  *perBucket(): Generator<[bucketId: number, changes: SortedMap<Change>]> {
    for (let id = 0; id < this.#buckets.length; id++) {
      const changes = this.#buckets[id];
      if (changes !== undefined) yield [id, changes];
    }
  }

  /** Yields every change, grouped by bucket. */
  *all(): Generator<[bucketId: number, key: Key, change: Change]> {
    for (const [bucketId, changes] of this.perBucket()) {
      for (const [key, change] of changes.entries()) yield [bucketId, key, change];
    }
  }

  set(bucket: Bucket, key: Key, change: Change): void {
    this.setIn(bucket.id, key, change);
  }

  setAll(bucket: Bucket, { keys, values, bytes }: ManyPuts): void {
    const changes = this.#buckets[bucket.id] ?? this.#begin(bucket.id);
    if (changes.append(keys, values)) {
      this.count += keys.length;
      this.bytes += bytes;
    } else {
      for (let i = 0; i < keys.length; i++) this.set(bucket, keys[i]!, values[i]!);
    }
  }

  setIn(bucketId: number, key: Key, change: Change): void {
    const changes = this.#buckets[bucketId] ?? this.#begin(bucketId);
    const former = changes.exchange(key, change);
    if (former === undefined) {
      this.count++;
      this.bytes += key.length;
    } else if (former !== null) {
      this.bytes -= former.length;
    }
    if (change !== null) this.bytes += change.length;
  }

  #begin(bucketId: number): SortedMap<Change> {
    const changes = new SortedMap<Change>();
    this.#buckets[bucketId] = changes;
    return changes;
  }
}

export class WriteBuffer {
  #staged = new ChangeSet();
  #committing: ChangeSet | undefined;

  /** Number of keys with staged changes that no commit has picked up yet. */
  get count(): number {
    return this.#staged.count;
  }

  /** Total size of the staged keys and values. */
  get bytes(): number {
    return this.#staged.bytes;
  }

  put(bucket: Bucket, key: Key, value: Buffer): void {
    this.#staged.set(bucket, key, value);
  }

  putAll(bucket: Bucket, puts: ManyPuts): void {
    this.#staged.setAll(bucket, puts);
  }

  remove(bucket: Bucket, key: Key): void {
    this.#staged.set(bucket, key, null);
  }

  /** Returns the latest buffered change to `key`, or undefined if the store must be consulted. */
  get(bucket: Bucket, key: Key): Change | undefined {
    const staged = this.#staged.of(bucket)?.get(key);
    if (staged !== undefined || this.#committing === undefined) return staged;
    return this.#committing.of(bucket)?.get(key);
  }

  /**
   * Returns a cursor over `range` that overlays the buffered changes on the cursor from
   * `committed`.
   */
  cursor(bucket: Bucket, range: RowRange, committed: () => RowCursor): RowCursor {
    const overlays: MapCursor<Change>[] = [];
    for (const changes of [this.#staged.of(bucket), this.#committing?.of(bucket)]) {
      if (changes === undefined) continue;
      const cursor = new MapCursor(changes, range);
      if (cursor.key !== undefined) overlays.push(cursor);
    }
    return overlays.length === 0 ? committed() : new MergedCursor(committed(), overlays, range.reverse === true);
  }

  /** Hands the staged changes to a commit. They stay readable until {@link settle}. */
  take(): ChangeSet {
    invariant(this.#committing === undefined, 'a commit is already in progress');
    const taken = this.#staged;
    this.#committing = taken;
    this.#staged = new ChangeSet();
    return taken;
  }

  /** Drops the committing layer once the store shows its changes. */
  settle(): void {
    this.#committing = undefined;
  }
}
