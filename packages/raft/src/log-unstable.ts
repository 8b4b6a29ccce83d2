/**
 * The tail of the log that is not yet known to be durable: entries from `offset` on, and at most
 * one snapshot from the leader. A prefix may be in progress (submitted for writing but not
 * acknowledged). An acknowledgment carries an index and a term. If the tail has since been
 * overwritten, it no longer matches and is ignored; the new entries get their own acknowledgment.
 *
 *   offset          offsetInProgress            offset + length
 *   |  being written   |  not submitted yet         |
 */
import { invariant, type Logger } from '@quorate/base';
import type { Entry, Snapshot } from '@quorate/proto';
import { limitSize } from './types.ts';

export class LogUnstable {
  readonly #log: Logger;
  #snapshot: Snapshot | undefined;
  #snapshotInProgress = false;
  #entries: Entry[] = [];
  #offset: number;
  #offsetInProgress: number;

  /** `offset` is the index after the last durable entry. */
  constructor(offset: number, log: Logger) {
    this.#offset = offset;
    this.#offsetInProgress = offset;
    this.#log = log;
  }

  /** Index of the first entry that is not durable. */
  get offset(): number {
    return this.#offset;
  }

  /** Number of entries held. */
  get length(): number {
    return this.#entries.length;
  }

  /** The snapshot that is not yet durable, whether or not its write has started. */
  get snapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  /** Returns the first index of the log if an unstable snapshot determines it. */
  firstIndex(): number | undefined {
    return this.#snapshot === undefined ? undefined : this.#snapshot.metadata!.index + 1;
  }

  /** Returns the last index of the log if it is in the unstable part. */
  lastIndex(): number | undefined {
    if (this.#entries.length > 0) return this.#offset + this.#entries.length - 1;
    return this.#snapshot?.metadata?.index;
  }

  /** Returns the term of the entry at `index` if it is in the unstable part. */
  term(index: number): number | undefined {
    if (index >= this.#offset) return this.#entries[index - this.#offset]?.term;
    const metadata = this.#snapshot?.metadata;
    return metadata?.index === index ? metadata.term : undefined;
  }

  /** Returns entries [lo, hi), limited to `maxBytes` but at least one entry. */
  slice(lo: number, hi: number, maxBytes: number): Entry[] {
    const end = this.#offset + this.#entries.length;
    invariant(lo >= this.#offset, 'slice before the unstable log', { lo, offset: this.#offset });
    invariant(hi <= end, 'slice beyond the unstable log', { hi, end });
    const from = lo - this.#offset;
    return this.#entries.slice(from, limitSize(this.#entries, { lo: from, hi: hi - this.#offset }, maxBytes));
  }

  hasNextEntries(): boolean {
    return this.#offsetInProgress < this.#offset + this.#entries.length;
  }

  /** Returns the entries not yet submitted for writing. */
  nextEntries(): Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset);
  }

  /** Returns the snapshot unless it was already submitted for writing. */
  nextSnapshot(): Snapshot | undefined {
    return this.#snapshotInProgress ? undefined : this.#snapshot;
  }

  /** Marks all entries and the snapshot as submitted for writing. */
  acceptInProgress(): void {
    this.#offsetInProgress = this.#offset + this.#entries.length;
    this.#snapshotInProgress = this.#snapshot !== undefined;
  }

  /**
   * Marks the log durable up to `index` if that entry still has `term`. Each write acknowledges all
   * previously submitted entries, so duplicate acknowledgments are normal under load and are not
   * logged.
   */
  stableTo(index: number, term: number): void {
    const ours = this.term(index);
    if (ours === undefined || index < this.#offset) return;
    if (ours !== term) {
      this.#log.info('ignored the acknowledgment of an overwritten entry', { index, term, ours });
      return;
    }
    this.#entries.splice(0, index + 1 - this.#offset);
    this.#offset = index + 1;
    this.#offsetInProgress = Math.max(this.#offsetInProgress, this.#offset);
  }

  /** Marks the snapshot at `index` durable. Ignored if a newer snapshot replaced it. */
  stableSnapshotTo(index: number): void {
    if (this.#snapshot?.metadata?.index !== index) return;
    this.#snapshot = undefined;
    this.#snapshotInProgress = false;
  }

  /** Resets the unstable log to a snapshot. */
  restore(snapshot: Snapshot): void {
    this.#offset = snapshot.metadata!.index + 1;
    this.#offsetInProgress = this.#offset;
    this.#entries = [];
    this.#snapshot = snapshot;
    this.#snapshotInProgress = false;
  }

  /** Appends contiguous entries, truncating any that they overlap. They must not leave a gap. */
  truncateAndAppend(entries: readonly Entry[]): void {
    const from = entries[0]!.index;
    const end = this.#offset + this.#entries.length;
    invariant(from <= end, 'gap in the log', { from, end });
    if (from <= this.#offset) {
      if (from < end) this.#log.info('replacing the unstable entries', { from });
      this.#entries = entries.slice();
      this.#offset = from;
      this.#offsetInProgress = from;
      return;
    }
    if (from < end) {
      this.#log.info('truncating the unstable entries', { from });
      this.#entries.length = from - this.#offset;
      this.#offsetInProgress = Math.min(this.#offsetInProgress, from);
    }
    for (let i = 0; i < entries.length; i++) this.#entries.push(entries[i]!);
  }
}
