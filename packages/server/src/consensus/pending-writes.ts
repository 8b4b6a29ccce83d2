/**
 * Tells whether the unapplied entries of the log could affect a read of a key. Entries are decoded
 * only when a read needs them, and each effect is kept with the index of its last entry, so it
 * lapses when that index is applied.
 */
import { type EntryEffects, effectsOf } from '@quorate/apply';
import { type Key, KeyMap, keyFromBytes } from '@quorate/base';
import type { RawNode } from '@quorate/raft';
import type { ReadLeaseState } from './replicated-state-machine.ts';

export interface PendingWritesOptions {
  readonly rawNode: Pick<RawNode, 'term' | 'entries'>;
  readonly state: Pick<ReadLeaseState, 'appliedIndex' | 'leaseOf'>;
}

/** The keys [from, to). Without `to`, it has no upper bound. */
export interface ReadRange {
  readonly from: Key;
  readonly to: Key | undefined;
}

/** With more unapplied entries than this, every read counts as affected. */
const entriesMax = 1_000;
/** With more pending range deletes than this, further ones affect every read. */
const rangesMax = 64;
/** With more pending changes of keys than this, every range counts as affected. */
const changesMax = 1_000;
/** Number of entries after which lapsed effects are dropped, by starting over. */
const restartEntries = 4 * entriesMax;

export class PendingWrites {
  readonly #options: PendingWritesOptions;
  #effects = new Effects(0, 0);

  constructor(options: PendingWritesOptions) {
    this.#options = options;
  }

  /** Whether an unapplied entry up to `lastIndex` could affect a read of `keys`. */
  affect(keys: readonly Key[] | ReadRange, lastIndex: number): boolean {
    const { rawNode, state } = this.#options;
    const { appliedIndex } = state;
    if (lastIndex - appliedIndex > entriesMax) return true;
    // Within a term, the log of a leader or a lease holder only grows. A later leader may replace its tail.
    const isOutdated = this.#effects.term !== rawNode.term || appliedIndex - this.#effects.startIndex > restartEntries;
    if (isOutdated) this.#effects = new Effects(rawNode.term, appliedIndex);
    const effects = this.#effects;
    effects.appliedIndex = appliedIndex;
    for (const entry of rawNode.entries(Math.max(effects.index, appliedIndex) + 1, lastIndex + 1)) {
      effects.index = entry.index;
      effectsOf(entry, effects);
    }
    return 'from' in keys ? effects.affectRange(keys) : keys.some((key) => effects.affect(key, state));
  }
}

/** The effects of the entries (startIndex, index], or of those that were unapplied when read. */
class Effects implements EntryEffects {
  readonly term: number;
  readonly startIndex: number;
  /** The entry whose effects are being added, and afterward the last one. */
  index: number;
  /** Effects up to this index have lapsed. */
  appliedIndex: number;
  readonly #keys = new KeyMap<number>();
  /** The same changes as in {@link #keys}, in the order of the log. */
  readonly #changes: { readonly key: Key; readonly index: number }[] = [];
  readonly #leases = new Map<bigint, number>();
  #ranges: { readonly from: Key; readonly to: Key | undefined; readonly index: number }[] = [];
  #revocationIndex = 0;
  #allIndex = 0;

  constructor(term: number, startIndex: number) {
    this.term = term;
    this.startIndex = startIndex;
    this.index = startIndex;
    this.appliedIndex = startIndex;
  }

  changesKey(bytes: Buffer): void {
    const key = keyFromBytes(bytes);
    this.#keys.set(key, this.index);
    this.#changes.push({ key, index: this.index });
  }

  deletesRange(from: Key, to: Key | undefined): void {
    this.#ranges = this.#ranges.filter(({ index }) => index > this.appliedIndex);
    if (this.#ranges.length < rangesMax) this.#ranges.push({ from, to, index: this.index });
    else this.affectsAll();
  }

  revokesLease(id: bigint): void {
    this.#leases.set(id, this.index);
    this.#revocationIndex = this.index;
  }

  affectsAll(): void {
    this.#allIndex = this.index;
  }

  affectRange({ from, to }: ReadRange): boolean {
    const { appliedIndex } = this;
    if (this.#allIndex > appliedIndex || this.#revocationIndex > appliedIndex) return true;
    const isBelow = (key: Key, end: Key | undefined): boolean => end === undefined || key < end;
    for (const deleted of this.#ranges) {
      if (deleted.index > appliedIndex && isBelow(deleted.from, to) && isBelow(from, deleted.to)) return true;
    }
    const changes = this.#changes;
    changes.splice(0, changes.findLastIndex(({ index }) => index <= appliedIndex) + 1);
    return changes.length > changesMax || changes.some(({ key }) => from <= key && isBelow(key, to));
  }

  affect(key: Key, state: Pick<ReadLeaseState, 'leaseOf'>): boolean {
    const { appliedIndex } = this;
    if (this.#allIndex > appliedIndex || (this.#keys.get(key) ?? 0) > appliedIndex) return true;
    for (const { from, to, index } of this.#ranges) {
      if (index > appliedIndex && from <= key && (to === undefined || key < to)) return true;
    }
    // Only a put, which is covered above, can attach the key to another lease.
    return this.#revocationIndex > appliedIndex && (this.#leases.get(state.leaseOf(key)) ?? 0) > appliedIndex;
  }
}
