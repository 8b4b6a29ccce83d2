/**
 * Holds changes that are staged or being committed. Readers check here first, so a change is
 * continuously visible from the moment it is staged. The newest change to a key takes precedence.
 */
import { invariant, type Key } from '@quorate/base';
import type { ManyPuts, RowRange } from './backend.ts';
import { type Bucket, bucketIdMax } from './buckets.ts';
import { PutBatch } from './put-batch.ts';
import { type Change, MapCursor, MergedCursor, type RowCursor } from './row-cursor.ts';
import { type SortedEntries, SortedMap } from './sorted-map.ts';

const noSegments: readonly SortedEntries<Change>[] = [];

/**
 * The changes that one commit writes. A bucket's changes are a sequence of segments: its batches of
 * puts, and maps with the individual changes between them.
 */
export class ChangeSet {
  /** Each bucket's segments, oldest first, indexed by bucket id. */
  readonly #segments: (SortedEntries<Change>[] | undefined)[] = new Array(bucketIdMax + 1).fill(undefined);
  /** Each bucket's last segment, if that is a map. */
  readonly #maps: (SortedMap<Change> | undefined)[] = new Array(bucketIdMax + 1).fill(undefined);
  /** Number of changed keys. */
  count = 0;
  /** Total size of the changed keys and their values. */
  bytes = 0;
  /** Total size of the values that were put. Removals add nothing. */
  putBytes = 0;

  /** Returns the segments of one bucket, oldest first. */
  of(bucket: Bucket): readonly SortedEntries<Change>[] {
    return this.#segments[bucket.id] ?? noSegments;
  }

  /** Returns the newest change to `key`, or undefined if there is none. */
  get(bucket: Bucket, key: Key): Change | undefined {
    const segments = this.of(bucket);
    for (let at = segments.length - 1; at >= 0; at--) {
      const change = segments[at]!.get(key);
      if (change !== undefined) return change;
    }
    return undefined;
  }

  /** Yields each segment with its bucket, in id order and then oldest first. */
  *perBucket(): Generator<[bucketId: number, changes: SortedEntries<Change>]> {
    for (let id = 0; id < this.#segments.length; id++) {
      for (const segment of this.#segments[id] ?? noSegments) yield [id, segment];
    }
  }

  /** Yields every change, in the order of {@link perBucket}. */
  *all(): Generator<[bucketId: number, key: Key, change: Change]> {
    for (const [bucketId, changes] of this.perBucket()) {
      for (let rank = 0, end = changes.rankOf(undefined); rank < end; rank++) {
        const key = changes.keyAt(rank);
        yield [bucketId, key, changes.get(key) as Change];
      }
    }
  }

  set(bucket: Bucket, key: Key, change: Change): void {
    this.setIn(bucket.id, key, change);
  }

  setAll(bucket: Bucket, puts: ManyPuts): void {
    if (puts.count === 0) return;
    this.#addSegment(bucket.id, new PutBatch(puts));
    this.#maps[bucket.id] = undefined;
    this.count += puts.count;
    this.bytes += puts.bytes;
    this.putBytes += puts.bytes;
  }

  setIn(bucketId: number, key: Key, change: Change): void {
    const changes = this.#maps[bucketId] ?? this.#begin(bucketId);
    const former = changes.exchange(key, change);
    if (former === undefined) {
      this.count++;
      this.bytes += key.length;
    } else if (former !== null) {
      this.bytes -= former.length;
    }
    if (change === null) return;
    this.bytes += change.length;
    this.putBytes += change.length;
  }

  #begin(bucketId: number): SortedMap<Change> {
    const changes = new SortedMap<Change>();
    this.#addSegment(bucketId, changes);
    this.#maps[bucketId] = changes;
    return changes;
  }

  #addSegment(bucketId: number, segment: SortedEntries<Change>): void {
    this.#segments[bucketId] ??= [];
    this.#segments[bucketId].push(segment);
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
    const staged = this.#staged.get(bucket, key);
    if (staged !== undefined || this.#committing === undefined) return staged;
    return this.#committing.get(bucket, key);
  }

  /**
   * Returns a cursor over `range` that overlays the buffered changes on the cursor from
   * `committed`.
   */
  cursor(bucket: Bucket, range: RowRange, committed: () => RowCursor): RowCursor {
    const overlays: MapCursor<Change>[] = [];
    for (const changes of [...(this.#committing?.of(bucket) ?? noSegments), ...this.#staged.of(bucket)].reverse()) {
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
