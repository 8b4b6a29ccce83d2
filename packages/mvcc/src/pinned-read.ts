/**
 * A read transaction that spans event loop iterations. Compactions still take effect for new reads,
 * but physical removal waits until the pin is released.
 */
import type { Steps } from '@quorate/base';
import { KvError, Reader } from '@quorate/proto';
import type { Compactor } from './compaction.ts';
import { type StoreParts, StoreReadTxn } from './read-txn.ts';
import type { RowList } from './row-list.ts';
import { type LocateLimits, locateRows, type RangeRest, type RowLocations, type RowVersions } from './row-locations.ts';
import type { ReadTxn } from './types.ts';

/** A view in which every revision that was readable at its creation stays readable. */
export interface PinnedRead extends ReadTxn {
  /** Locates rows without reading them. Throws KvError compacted, but only without the pin. */
  locate(range: RangeRest, limits: LocateLimits, rowsMax?: number): RowLocations;
  /** Reads rows found by {@link locate}, in the same turn or under the pin. Throws CorruptionError. */
  recordsAt(revisions: readonly number[]): Buffer[];
  /** Like {@link recordsAt}, but through the row cache, and without a copy: each record is valid only during its `visit` call. */
  borrowRecordsAt(rows: RowVersions, visit: (record: Buffer) => void): void;
  /** Returns whether the row cache has most of a sample of the rows. */
  areCached(rows: RowVersions): boolean;
  /** Adds the whole records that another thread has read and verified to the row cache, within `limits` per step. */
  cacheList(rows: RowVersions, list: RowList, limits: LocateLimits): Steps<void>;
  /** Lets compaction proceed; the view continues as an ordinary {@link ReadTxn}. Idempotent. */
  release(): void;
}

const rowsPerSample = 16;

export class StorePinnedRead extends StoreReadTxn implements PinnedRead {
  readonly #parts: StoreParts;
  readonly #compactor: Compactor;
  /** The compact revision at creation; undefined once released. */
  #pinnedAt: number | undefined;

  constructor(parts: StoreParts, compactor: Compactor) {
    super(parts);
    this.#parts = parts;
    this.#compactor = compactor;
    this.#pinnedAt = parts.compactRevision;
    compactor.hold(this.#pinnedAt);
  }

  override get compactRevision(): number {
    return this.#pinnedAt ?? this.#parts.compactRevision;
  }

  locate(range: RangeRest, limits: LocateLimits, rowsMax: number = limits.keysMax): RowLocations {
    if (range.at < this.compactRevision) throw new KvError('compacted');
    return locateRows(this.index, range, limits, rowsMax);
  }

  recordsAt(revisions: readonly number[]): Buffer[] {
    const records: Buffer[] = [];
    for (let i = 0; i < revisions.length; i += 2) records.push(this.#parts.rows.read(revisions[i]!, revisions[i + 1]!));
    return records;
  }

  borrowRecordsAt({ revisions, ids }: RowVersions, visit: (record: Buffer) => void): void {
    const { rows } = this.#parts;
    for (let i = 0; i < ids.length; i++) visit(rows.borrowCached(ids[i]!, revisions[2 * i]!, revisions[2 * i + 1]!));
  }

  areCached({ revisions, ids }: RowVersions): boolean {
    const { cache } = this.#parts.rows;
    if (cache === undefined) return false;
    let balance = 0;
    for (let i = 0; i < ids.length; i += rowsPerSample)
      balance += cache.peek(ids[i]!, revisions[2 * i]!, revisions[2 * i + 1]!) === undefined ? -1 : 1;
    return balance > 0;
  }

  *cacheList({ revisions, ids }: RowVersions, { bytes, missing }: RowList, limits: LocateLimits): Steps<void> {
    const { cache } = this.#parts.rows;
    if (cache === undefined || !cache.admitsList(ids.length - missing.length / 2)) return;
    const reader = new Reader(bytes);
    let step = { row: 0, at: 0 };
    for (let i = 0, gap = 0; i < ids.length; i++) {
      if (missing[gap] === i) {
        gap += 2;
        continue;
      }
      if (i - step.row >= limits.keysMax || reader.pos - step.at >= limits.sizeBytesMax) {
        yield;
        step = { row: i, at: reader.pos };
      }
      reader.tag();
      const record = reader.bytes();
      const main = revisions[2 * i]!;
      const sub = revisions[2 * i + 1]!;
      if (cache.peek(ids[i]!, main, sub) === undefined) cache.add(ids[i]!, main, sub, record);
    }
  }

  release(): void {
    if (this.#pinnedAt === undefined) return;
    this.#compactor.release(this.#pinnedAt);
    this.#pinnedAt = undefined;
  }
}
