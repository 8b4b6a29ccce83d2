/**
 * Keeps the keys of lock and election queues sorted by create revision. Every contender asks for
 * the oldest key and for its predecessor, and a scan for each would make a queue quadratic.
 *
 * A range is sorted when it is first read that way, updated with each transaction, and dropped when
 * it is no longer read. This is only a cache: a read that it declines gets the same result from a
 * scan.
 */
import { binarySearch, type Key } from '@quorate/base';
import { IntervalTree, unbounded } from './index/interval-tree.ts';
import type { TreeIndex } from './index/tree-index.ts';
import { none } from './index/version-table.ts';
import type { Change, CreateOrderQuery, CreateOrderRows } from './types.ts';

/** The state that a read sees: a revision, and the changes of it that are not committed yet. */
export interface CreateOrderView {
  readonly revision: number;
  readonly changes?: readonly Change[];
  /** Returns the record of the version with this id. */
  record(id: number): Buffer;
}

interface Entry {
  readonly key: Key;
  readonly created: number;
}

interface SortedRange {
  readonly from: Key;
  readonly to: Key;
  /** The live keys at the store's revision, oldest first. */
  readonly entries: Entry[];
  sizeBytes: number;
  changesSinceRead: number;
}

/** Shorter ranges are scanned. */
export const keysMin = 32;
/** Longer ranges would take too long to sort in one step. They may grow beyond this afterward. */
const keysMax = 20_000;
/** A range is dropped after this many changes without a read. */
const unreadChangesMax = 2_048;
/** Reads are declined inside larger transactions, whose changes they would have to visit. */
const pendingChangesMax = 256;
/** Memory for all ranges. The least recently read ones are dropped first. */
const bytesMax = 8 * 1024 * 1024;
const entryBytes = 64;

export class CreateOrders {
  readonly #index: TreeIndex;
  readonly #byInterval = new IntervalTree<SortedRange>();
  /** Least recently read first. */
  readonly #ranges = new Set<SortedRange>();
  #sizeBytes = 0;

  constructor(index: TreeIndex) {
    this.#index = index;
  }

  /** Returns undefined if the range has to be scanned. `committed` is the store's revision. */
  read(query: CreateOrderQuery, view: CreateOrderView, committed: number): CreateOrderRows | undefined {
    if (view.revision < committed || (view.changes?.length ?? 0) > pendingChangesMax) return undefined;
    const { key: from, end, limit } = query;
    const to = end === '\0' ? unbounded : end;
    const count = this.#index.count({ from, to: end === '\0' ? undefined : end, at: view.revision }).keys;
    const range = this.#byInterval.get(from, to) ?? this.#sort(from, to, count, committed);
    if (range === undefined) return undefined;
    range.changesSinceRead = 0;
    this.#ranges.delete(range);
    this.#ranges.add(range);
    const found = this.#find(range, query, view);
    const sign = query.descending ? -1 : 1;
    found.sort((a, b) => sign * (a.created - b.created) || (a.key < b.key ? -1 : 1));
    return { rows: found.slice(0, limit).map(({ id }) => view.record(id)), count, more: found.length > limit };
  }

  /** Applies the changes of a transaction that has just been committed. */
  update(changes: readonly Change[]): void {
    for (const change of changes) {
      if (this.#ranges.size === 0) return;
      const affected: SortedRange[] = [];
      this.#byInterval.stab(change.key, (range) => affected.push(range));
      for (const range of affected) {
        this.#apply(range, change);
        if (++range.changesSinceRead > unreadChangesMax || range.entries.length === 0) this.#drop(range);
      }
      this.#evict();
    }
  }

  /** Returns more than `limit` matches if there are that many, including all ties with the last. */
  #find(range: SortedRange, query: CreateOrderQuery, view: CreateOrderView): (Entry & { readonly id: number })[] {
    const { entries, from, to } = range;
    const { descending, limit, maxCreateRevision } = query;
    const added = (view.changes ?? []).flatMap((change) =>
      change.key >= from && change.key < to && this.#creates(change) ? { key: change.key, created: view.revision } : [],
    );
    const at = (i: number): Entry => entries[i] ?? added[i - entries.length]!;
    const length = binarySearch(0, entries.length + added.length, (i) => at(i).created > maxCreateRevision);
    const found: (Entry & { readonly id: number })[] = [];
    for (let i = 0; i < length; i++) {
      const { key, created } = at(descending ? length - 1 - i : i);
      if (found.length > limit && created !== found.at(-1)!.created) break;
      // The open transaction may have deleted the key.
      const id = this.#index.find(key, view.revision);
      if (id !== none && this.#index.versions.created(id) === created) found.push({ key, created, id });
    }
    return found;
  }

  #sort(from: Key, to: Key, count: number, at: number): SortedRange | undefined {
    if (count < keysMin || count > keysMax) return undefined;
    const entries: Entry[] = [];
    let sizeBytes = entryBytes + from.length + to.length;
    this.#index.ascend({ from, to: to === unbounded ? undefined : to, at }, (id, { key }) => {
      entries.push({ key, created: this.#index.versions.created(id) });
      sizeBytes += entryBytes + key.length;
      return sizeBytes <= bytesMax;
    });
    if (sizeBytes > bytesMax) return undefined;
    entries.sort((a, b) => a.created - b.created);
    const range = { from, to, entries, sizeBytes, changesSinceRead: 0 };
    this.#byInterval.add(from, to, range);
    this.#ranges.add(range);
    this.#sizeBytes += sizeBytes;
    this.#evict();
    return range;
  }

  #apply(range: SortedRange, change: Change): void {
    const { entries } = range;
    const { key, modRevision } = change;
    const lengthBefore = entries.length;
    if (change.type === 'delete') {
      // A key that was created by the same transaction was never added.
      const id = this.#index.find(key, modRevision - 1);
      if (id === none) return;
      const created = this.#index.versions.created(id);
      let i = binarySearch(0, entries.length, (other) => entries[other]!.created >= created);
      while (entries[i]?.created === created && entries[i]!.key !== key) i++;
      if (entries[i]?.created === created) entries.splice(i, 1);
    } else if (this.#creates(change)) {
      entries.push({ key, created: modRevision });
    }
    const addedBytes = (entries.length - lengthBefore) * (entryBytes + key.length);
    range.sizeBytes += addedBytes;
    this.#sizeBytes += addedBytes;
  }

  /** Returns whether the change is the last one of a key that its transaction created. */
  #creates({ type, key, modRevision, sub }: Change): boolean {
    const { versions } = this.#index;
    const id = type === 'put' ? this.#index.find(key, modRevision) : none;
    return id !== none && versions.created(id) === modRevision && versions.sub(id) === sub;
  }

  #evict(): void {
    if (this.#sizeBytes <= bytesMax) return;
    for (const range of this.#ranges) {
      this.#drop(range);
      if (this.#sizeBytes <= bytesMax) return;
    }
  }

  #drop(range: SortedRange): void {
    this.#byInterval.remove(range.from, range.to);
    this.#ranges.delete(range);
    this.#sizeBytes -= range.sizeBytes;
  }
}
