/**
 * The LRU cache of one process. Watch events arrive in order, but an entry that is read at the same
 * time may be older or newer than they are, so revisions decide which one is kept.
 */
import { type Found, offlineRevision } from './entry.ts';

/** Approximate memory of a copy in addition to its text. */
const overheadBytes = 200;

/** The lookups of one key that are in flight. */
interface PendingLookups {
  count: number;
  /** Revision of the newest change seen since they started. */
  changedAt: number;
}

export class LocalCopies<Value> {
  readonly #bytesMax: number;
  /** Ordered from least to most recently used. */
  readonly #copies = new Map<string, Found<Value>>();
  readonly #finds = new Map<string, PendingLookups>();
  /** The keys of the copies that were loaded during an outage. */
  readonly #offline = new Set<string>();
  #bytes = 0;
  /** True while the watch delivers every change. */
  #isCurrent = false;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get hasOfflineCopies(): boolean {
    return this.#offline.size > 0;
  }

  /** Returns a copy and marks it as recently used. Evicts an expired one. */
  use(key: string, isFresh: (copy: Found<Value>) => boolean): Found<Value> | undefined {
    const copy = this.#copies.get(key);
    if (copy === undefined) return undefined;
    if (!isFresh(copy)) {
      this.#delete(key);
      return undefined;
    }
    this.#copies.delete(key);
    this.#copies.set(key, copy);
    return copy;
  }

  /** Calls `find`, and keeps the result unless the key changed during the lookup. */
  async fill<Result extends Found<Value> | undefined>(key: string, find: () => Promise<Result>): Promise<Result> {
    const finds = this.#finds.get(key) ?? { count: 0, changedAt: 0 };
    this.#finds.set(key, finds);
    finds.count += 1;
    try {
      const found = await find();
      const newest = Math.max(finds.changedAt, this.#copies.get(key)?.revision ?? 0);
      if (found !== undefined && this.#isCurrent && newest <= found.revision) this.#keep(key, found);
      return found;
    } finally {
      finds.count -= 1;
      if (finds.count === 0) this.#finds.delete(key);
    }
  }

  /** Starts keeping copies: the watch is established. */
  begin(): void {
    this.clear();
    this.#isCurrent = true;
  }

  /** Stops keeping copies: changes may be missed. */
  end(): void {
    this.#isCurrent = false;
    this.clear();
  }

  /** Drops all copies and the results of lookups in flight. */
  clear(): void {
    for (const finds of this.#finds.values()) finds.changedAt = Number.POSITIVE_INFINITY;
    this.#copies.clear();
    this.#offline.clear();
    this.#bytes = 0;
  }

  dropOfflineCopies(): void {
    for (const key of this.#offline) this.#delete(key);
  }

  /** Applies a change. `read` returns the new entry, or undefined after a delete. */
  change(key: string, revision: number, read: () => Found<Value> | undefined): void {
    const finds = this.#finds.get(key);
    if (finds !== undefined) finds.changedAt = Math.max(finds.changedAt, revision);
    const copy = this.#copies.get(key);
    if (copy === undefined || copy.revision >= revision) return;
    // An offline copy has no revision, so the event may precede this process's own invalidation.
    const found = copy.revision === offlineRevision ? undefined : read();
    if (found === undefined) this.#delete(key);
    else this.#keep(key, found);
  }

  #keep(key: string, copy: Found<Value>): void {
    this.#delete(key);
    const size = sizeOf(key, copy);
    // It would evict everything else.
    if (size > this.#bytesMax) return;
    this.#copies.set(key, copy);
    if (copy.revision === offlineRevision) this.#offline.add(key);
    this.#bytes += size;
    for (const oldest of this.#copies.keys()) {
      if (this.#bytes <= this.#bytesMax) break;
      this.#delete(oldest);
    }
  }

  #delete(key: string): void {
    const copy = this.#copies.get(key);
    if (copy === undefined) return;
    this.#copies.delete(key);
    this.#offline.delete(key);
    this.#bytes -= sizeOf(key, copy);
  }
}

function sizeOf(key: string, { length }: Found<unknown>): number {
  return key.length + length + overheadBytes;
}
