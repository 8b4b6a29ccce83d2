/**
 * The interface through which the Raft core reads the stable log, and its in-memory implementation,
 * which holds recent entries until no member needs them. The caller must append entries to
 * MemoryStorage after they are durable in the WAL and before acknowledging them to the core.
 */
import { invariant } from '@quorate/base';
import type { ConfState, Entry, HardState, Snapshot } from '@quorate/proto';
import { emptyBytes, limitSize } from './types.ts';

/**
 * The durable part of the log. All methods are synchronous, because recent entries are in memory.
 */
export interface Storage {
  /** Returns the stored hard state and the configuration as of the initial applied index. */
  initialState(): { readonly hardState: HardState; readonly confState: ConfState };
  /**
   * Returns entries [lo, hi), limited to `maxBytes`. The range must be within the log. The result
   * can be empty only if `lo` is before firstInMemory(). The caller owns the returned array.
   */
  entries(lo: number, hi: number, maxBytes: number): Entry[];
  /**
   * Returns the term of the entry at `index`, including the last compacted entry. Returns undefined
   * outside that range.
   */
  term(index: number): number | undefined;
  /** First index that entries() can return. */
  firstIndex(): number;
  /** First index whose entry is in memory. All earlier entries have been applied. */
  firstInMemory(): number;
  /** Last index; firstIndex() - 1 when the log is empty. */
  lastIndex(): number;
  /**
   * Returns the latest snapshot, or undefined if it is temporarily unavailable; the core retries.
   */
  snapshot(): Snapshot | undefined;
}

/** Returns a configuration with no voters or learners. */
export function emptyConfState(): ConfState {
  return { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
}

/** Returns an empty snapshot at index 0. */
export function emptySnapshot(): Snapshot {
  return { data: emptyBytes, metadata: { confState: emptyConfState(), index: 0, term: 0 } };
}

/** Index of a snapshot; 0 when it is absent or empty. */
export function snapshotIndex(snapshot: Snapshot | undefined): number {
  return snapshot?.metadata?.index ?? 0;
}

/**
 * Reads entries that are not in memory. Returns the currently available prefix of [lo, hi), limited
 * to `maxBytes`. An empty result means that the caller should retry later.
 */
export type EntrySource = (lo: number, hi: number, maxBytes: number) => Entry[];

/** In-memory storage for recent log entries. The caller is responsible for compaction. */
export class MemoryStorage implements Storage {
  #hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  #confState: ConfState | undefined;
  #snapshot: Snapshot = emptySnapshot();
  /** Index and term of the last compacted entry; initially (0, 0). */
  #compactedIndex = 0;
  #compactedTerm = 0;
  /** Entries that have been neither compacted nor offloaded. */
  #entries: Entry[] = [];
  /** Last index that was offloaded from memory. */
  #offloadedTo = 0;
  /** Terms of the offloaded entries, each with its first index. */
  #offloadedTerms: { readonly from: number; readonly term: number }[] = [];
  #offloaded: EntrySource = () => [];

  initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    const confState = this.#confState ?? this.#snapshot.metadata?.confState ?? emptyConfState();
    return { hardState: this.#hardState, confState };
  }

  entries(lo: number, hi: number, maxBytes: number): Entry[] {
    const first = this.firstIndex();
    invariant(lo >= first, 'entries before the first index', { lo, first });
    invariant(hi <= this.lastIndex() + 1, 'entries beyond the last index', { hi, last: this.lastIndex() });
    if (lo <= this.#offloadedTo) return this.#offloaded(lo, Math.min(hi, this.#offloadedTo + 1), maxBytes);
    const firstHere = this.firstInMemory();
    const from = lo - firstHere;
    return this.#entries.slice(from, limitSize(this.#entries, { lo: from, hi: hi - firstHere }, maxBytes));
  }

  term(index: number): number | undefined {
    if (index === this.#compactedIndex) return this.#compactedTerm;
    if (index < this.#compactedIndex) return undefined;
    if (index <= this.#offloadedTo) return this.#offloadedTerms.findLast(({ from }) => from <= index)?.term;
    return this.#entries[index - this.firstInMemory()]?.term;
  }

  firstIndex(): number {
    return this.#compactedIndex + 1;
  }

  lastIndex(): number {
    return this.firstInMemory() - 1 + this.#entries.length;
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  /**
   * Sets the initial configuration when the applied state is newer than the snapshot. Defaults to
   * the snapshot's configuration.
   */
  setConfState(confState: ConfState): void {
    this.#confState = confState;
  }

  /**
   * Appends durable entries, replacing any that they overlap and skipping those already compacted
   * or offloaded. A gap is a programming error.
   */
  append(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    const last = this.lastIndex();
    invariant(first.index <= last + 1, 'gap in the appended log', { index: first.index, last });
    const skip = Math.max(0, this.firstInMemory() - first.index);
    if (skip >= entries.length) return;
    const keep = entries[skip]!.index - this.firstInMemory();
    if (keep < this.#entries.length) this.#entries.length = keep;
    for (let i = skip; i < entries.length; i++) this.#entries.push(entries[i]!);
  }

  /**
   * Replaces the log with a snapshot from the leader. Returns false and does nothing if it is not
   * newer than the current snapshot.
   */
  applySnapshot(snapshot: Snapshot): boolean {
    const { metadata } = snapshot;
    invariant(metadata !== undefined, 'snapshot without metadata');
    if (metadata.index <= snapshotIndex(this.#snapshot)) return false;
    this.#snapshot = snapshot;
    this.#confState = undefined;
    this.#compactedIndex = metadata.index;
    this.#compactedTerm = metadata.term;
    this.#entries = [];
    this.#offloadedTo = 0;
    this.#offloadedTerms = [];
    return true;
  }

  /**
   * Creates the snapshot at `index` that lagging followers receive. The log is kept until
   * compact(). Returns false if a snapshot at or after `index` already exists.
   */
  createSnapshot(index: number, confState: ConfState, data: Buffer): boolean {
    if (index <= snapshotIndex(this.#snapshot)) return false;
    const term = this.term(index);
    invariant(term !== undefined, 'snapshot outside the log', { index, last: this.lastIndex() });
    this.#snapshot = { data, metadata: { confState, index, term } };
    return true;
  }

  firstInMemory(): number {
    return Math.max(this.firstIndex(), this.#offloadedTo + 1);
  }

  /**
   * Offloads applied entries up to `index` from memory. They are read from `source` when a
   * lagging follower needs them.
   */
  offload(index: number, source: EntrySource): void {
    invariant(index <= this.lastIndex(), 'cannot offload entries beyond the last index', {
      index,
      last: this.lastIndex(),
    });
    this.#offloaded = source;
    const first = this.firstInMemory();
    if (index < first) return;
    for (const { index: from, term } of this.#entries.splice(0, index - first + 1)) {
      if (this.#offloadedTerms.at(-1)?.term !== term) this.#offloadedTerms.push({ from, term });
    }
    this.#offloadedTo = index;
  }

  /**
   * Drops the entries up to and including `index`. Returns false if they were already compacted.
   */
  compact(index: number): boolean {
    if (index <= this.#compactedIndex) return false;
    const term = this.term(index);
    invariant(term !== undefined, 'compaction beyond the last index', { index, last: this.lastIndex() });
    this.#entries.splice(0, Math.max(0, index + 1 - this.firstInMemory()));
    this.#compactedIndex = index;
    this.#compactedTerm = term;
    if (index >= this.#offloadedTo) this.#offloadedTerms = [];
    return true;
  }
}
