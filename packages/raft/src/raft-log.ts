/**
 * The Raft log: combines stable storage with the unstable tail, resolves conflicts with the
 * leader's entries, and tracks three watermarks. `committed` is known to be on a quorum, `applying`
 * has been passed to the state machine, and `applied` has been applied. Invariant: applied <=
 * applying <= committed <= lastIndex, and no watermark decreases. The size of the entries being
 * applied is bounded.
 */
import { invariant, type Logger } from '@quorate/base';
import type { Entry, Snapshot } from '@quorate/proto';
import { LogUnstable } from './log-unstable.ts';
import type { Storage } from './storage.ts';
import { EntryType, entriesSizeBytes } from './types.ts';

/**
 * A follower's hint after a log mismatch: the logs may match at `index`. `term` is 0 if the term of
 * that entry is unknown.
 */
export interface ConflictHint {
  readonly index: number;
  readonly term: number;
}

export class RaftLog {
  readonly unstable: LogUnstable;
  readonly #storage: Storage;
  readonly #log: Logger;
  readonly #applyingBytesMax: number;
  #committed: number;
  #applying: number;
  #applied: number;
  #applyingBytes = 0;
  /** Set when the entries being applied have reached the size limit. */
  #applyingPaused = false;

  /**
   * `applyingBytesMax` limits the size of entries being applied. At least one entry is always
   * allowed.
   */
  constructor(storage: Storage, log: Logger, applyingBytesMax: number) {
    this.#storage = storage;
    this.#log = log;
    this.#applyingBytesMax = applyingBytesMax;
    this.unstable = new LogUnstable(storage.lastIndex() + 1, log);
    this.#committed = storage.firstIndex() - 1;
    this.#applying = this.#committed;
    this.#applied = this.#committed;
  }

  /** Highest index known to be on a quorum. */
  get committed(): number {
    return this.#committed;
  }

  /** Highest index passed to the state machine. */
  get applying(): number {
    return this.#applying;
  }

  /** Highest index applied. */
  get applied(): number {
    return this.#applied;
  }

  /** Size of the entries passed to the state machine and not yet applied. */
  get applyingBytes(): number {
    return this.#applyingBytes;
  }

  firstIndex(): number {
    return this.unstable.firstIndex() ?? this.#storage.firstIndex();
  }

  lastIndex(): number {
    return this.unstable.lastIndex() ?? this.#storage.lastIndex();
  }

  lastTerm(): number {
    const index = this.lastIndex();
    const term = this.term(index);
    invariant(term !== undefined, 'the last entry has no term', { index });
    return term;
  }

  /**
   * Returns the term of the entry at `index`, or undefined (never 0) if it is compacted or missing.
   */
  term(index: number): number | undefined {
    const term = this.unstable.term(index);
    if (term !== undefined) return term;
    // The term of the last compacted entry, just before the first index, is still known.
    if (index < this.firstIndex() - 1 || index > this.lastIndex()) return undefined;
    return this.#storage.term(index);
  }

  matchesTerm(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Returns whether a log ending with `last` is at least as up to date as this one (Raft thesis
   * 3.6.1).
   */
  isUpToDate(last: { readonly index: number; readonly term: number }): boolean {
    const ours = this.lastTerm();
    return last.term > ours || (last.term === ours && last.index >= this.lastIndex());
  }

  /** Appends entries after the commit index, truncating any that they overlap. */
  append(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const first = entries[0]!.index;
    const last = entries[entries.length - 1]!.index;
    invariant(first > this.#committed, 'append before the commit index', { first, committed: this.#committed });
    invariant(last - first === entries.length - 1, 'entries are not contiguous', { first, last });
    this.unstable.truncateAndAppend(entries);
  }

  /**
   * Handles an append from the leader: `entries` follow `previous`, and `committed` is the leader's
   * commit index. Keeps matching entries and replaces conflicting ones. Returns the last index that
   * matches the leader, or undefined if the log does not contain `previous`.
   */
  maybeAppend(
    previous: { readonly index: number; readonly term: number },
    entries: readonly Entry[],
    committed: number,
  ): number | undefined {
    if (!this.matchesTerm(previous.index, previous.term)) return undefined;
    const last = previous.index + entries.length;
    const known = this.#countMatching(entries);
    if (known < entries.length) this.append(known === 0 ? entries : entries.slice(known));
    this.commitTo(Math.min(committed, last));
    return last;
  }

  /** Number of leading entries that are in our log already. */
  #countMatching(entries: readonly Entry[]): number {
    const last = this.lastIndex();
    let i = 0;
    while (i < entries.length && entries[i]!.index <= last && this.matchesTerm(entries[i]!.index, entries[i]!.term))
      i++;
    const differing = entries[i];
    if (differing !== undefined && differing.index <= last) {
      this.#log.info('found a conflicting entry', { index: differing.index, term: differing.term });
    }
    return i;
  }

  /**
   * Returns the highest index <= `from` whose term is at most `term`, which is the last possible
   * match. This skips a whole term per round trip.
   */
  findConflictByTerm(from: number, term: number): ConflictHint {
    for (let index = from; index > 0; index--) {
      const ours = this.term(index);
      // The entry is compacted, so its term is unknown and it may match.
      if (ours === undefined) return { index, term: 0 };
      if (ours <= term) return { index, term: ours };
    }
    return { index: 0, term: 0 };
  }

  /**
   * Commits `index` if it is beyond the commit index and its entry has `term`. A leader only
   * commits entries of its own term by counting replicas (thesis 3.6.2).
   */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.#committed || !this.matchesTerm(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /** Advances the commit index. */
  commitTo(index: number): void {
    if (index <= this.#committed) return;
    // This fails on a follower that lost acknowledged entries, because its disk or data directory
    // was corrupted or replaced.
    invariant(index <= this.lastIndex(), 'commit beyond the last index', { index, last: this.lastIndex() });
    this.#committed = index;
  }

  /** Marks entries up to `index` as applied and releases their `bytes` from the size limit. */
  appliedTo(index: number, bytes: number): void {
    invariant(index <= this.#committed, 'applied beyond the commit index', { index, committed: this.#committed });
    invariant(index >= this.#applied, 'applied index decreased', { index, applied: this.#applied });
    this.#applied = index;
    this.#applying = Math.max(this.#applying, index);
    // Clamp at zero: after a snapshot supersedes entries being applied, more bytes can be released
    // than are counted.
    this.#applyingBytes = Math.max(0, this.#applyingBytes - bytes);
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax;
  }

  /** Marks entries up to `index`, totaling `bytes`, as passed to the state machine. */
  acceptApplying(index: number, bytes: number, allowUnstable: boolean): void {
    invariant(index <= this.#committed, 'applying beyond the commit index', { index, committed: this.#committed });
    this.#applying = index;
    this.#applyingBytes += bytes;
    // Stopping before the last appliable index means that the size limit truncated the page.
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax || index < this.#appliableTo(allowUnstable);
  }

  /**
   * Returns whether committed entries are ready to apply. `allowUnstable` includes entries that are
   * not yet durable locally.
   */
  hasNextCommitted(allowUnstable: boolean): boolean {
    // A pending snapshot replaces the state, so later entries wait until it is installed.
    if (this.#applyingPaused || this.unstable.snapshot !== undefined) return false;
    return this.#applying < this.#appliableTo(allowUnstable);
  }

  /** Returns the next committed entries to apply, within the size limit. */
  nextCommitted(allowUnstable: boolean): Entry[] {
    if (!this.hasNextCommitted(allowUnstable)) return [];
    const budget = this.#applyingBytesMax - this.#applyingBytes;
    return this.slice(this.#applying + 1, this.#appliableTo(allowUnstable) + 1, budget);
  }

  #appliableTo(allowUnstable: boolean): number {
    return allowUnstable ? this.#committed : Math.min(this.#committed, this.unstable.offset - 1);
  }

  /** Whether a snapshot waits to be written or is being written. */
  hasPendingSnapshot(): boolean {
    return this.unstable.snapshot !== undefined;
  }

  /** Returns the highest index that is either applied or covered by a pending snapshot. */
  supersededTo(): number {
    return Math.max(this.#applied, this.unstable.snapshot?.metadata?.index ?? 0);
  }

  /** Whether entries wait to be written or are being written. */
  hasPendingEntries(): boolean {
    return this.unstable.length > 0;
  }

  /** Returns the latest snapshot, or undefined if it is temporarily unavailable. */
  snapshot(): Snapshot | undefined {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /** Resets the log to a snapshot beyond the commit index. */
  restore(snapshot: Snapshot): void {
    const index = snapshot.metadata!.index;
    this.#log.info('starting to restore a snapshot', { index, committed: this.#committed, last: this.lastIndex() });
    invariant(index > this.#committed, 'snapshot is not beyond the commit index', {
      index,
      committed: this.#committed,
    });
    this.#committed = index;
    this.unstable.restore(snapshot);
  }

  /** Returns the entries from `lo` to the end, limited to `maxBytes`. */
  entries(lo: number, maxBytes: number): Entry[] {
    return this.slice(lo, this.lastIndex() + 1, maxBytes);
  }

  /**
   * Returns entries [lo, hi), limited to `maxBytes` but at least one entry. The range must be
   * within the log.
   */
  slice(lo: number, hi: number, maxBytes: number): Entry[] {
    if (lo >= hi) return [];
    invariant(lo >= this.firstIndex(), 'slice before the first index', { lo, first: this.firstIndex() });
    invariant(hi <= this.lastIndex() + 1, 'slice beyond the last index', { hi, last: this.lastIndex() });
    const { offset } = this.unstable;
    if (lo >= offset) return this.unstable.slice(lo, hi, maxBytes);
    const stable = this.#storage.entries(lo, Math.min(hi, offset), maxBytes);
    // Done if the range is entirely stable, or if the size limit truncated the stable part.
    if (hi <= offset || stable.length < offset - lo) return stable;
    return this.#joinUnstable(stable, hi, maxBytes);
  }

  #joinUnstable(stable: Entry[], hi: number, maxBytes: number): Entry[] {
    const left = maxBytes - entriesSizeBytes(stable);
    const { offset } = this.unstable;
    if (left <= 0) return stable;
    const rest = this.unstable.slice(offset, hi, left);
    // slice() always returns one entry regardless of size, which would exceed the limit here.
    if (rest.length === 1 && entriesSizeBytes(rest) > left) return stable;
    return stable.concat(rest);
  }

  /** Whether a configuration change is committed and not applied. */
  hasUnappliedConfChange(): boolean {
    // Entries that have left memory are applied, even if the acknowledgment has not arrived yet.
    const lo = Math.max(this.#applied + 1, this.firstIndex(), this.#storage.firstInMemory());
    return this.#scan(lo, this.#committed + 1, (entry) => entry.type !== EntryType.ENTRY_NORMAL);
  }

  /**
   * Returns a commit index inferred from the log. A leader appends a configuration change only
   * after applying all earlier ones, so every change but the last is committed, even if the stored
   * commit index, which is not always synced, is lower. Without this, a restarted member could
   * campaign in a configuration two changes old, whose quorums may not intersect the current ones.
   */
  provenByConfChanges(): number {
    let last = 0;
    let proven = 0;
    this.#scan(this.#committed + 1, this.lastIndex() + 1, (entry) => {
      if (entry.type === EntryType.ENTRY_NORMAL) return false;
      proven = last;
      last = entry.index;
      return false;
    });
    return proven;
  }

  /** Whether `test` holds for an entry of [lo, hi). Reads pages of bounded size. */
  #scan(lo: number, hi: number, test: (entry: Entry) => boolean): boolean {
    for (let from = lo; from < hi; ) {
      const page = this.slice(from, hi, this.#applyingBytesMax);
      invariant(page.length > 0, 'scan of entries that are not in memory', { from, hi });
      if (page.some(test)) return true;
      from += page.length;
    }
    return false;
  }
}
