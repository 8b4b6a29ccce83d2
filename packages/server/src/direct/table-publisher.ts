/**
 * The member's side of direct reads. Invariant: while the published lease is valid, every committed entry is
 * either in the buckets of the key table, or marked there as pending. See docs/internals/direct-reads.md.
 */
import { type EntryEffects, effectsOf } from '@quorate/apply';
import { type Counter, type Key, keyFromBytes } from '@quorate/base';
import type { Change, Store } from '@quorate/mvcc';
import type { RawNode } from '@quorate/raft';
import type { ReadPublisher } from '../consensus/local-reads.ts';
import type { LeaseStart } from '../consensus/read-lease.ts';
import type { ReadLeaseHolder } from '../consensus/read-lease-holder.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import { bucketBytes, KeyTable, type TableShape, tableBytesOf } from './key-table.ts';

/** Memory that other processes can map. */
export interface SharedMemory {
  readonly buffer: ArrayBufferLike;
  /** Where they ask for it. */
  readonly address: string;
  /** Passes it to those that have asked. */
  send(): void;
  /** The buffer must not be used afterward. */
  free(): void;
}

/** The direct reads since a reader's last renewal. */
export interface TableRenewal {
  readonly getCount: number;
  readonly txnCount: number;
  /** The keys that all of them have read. */
  readonly keyCount: number;
}

/** Has a `buffer` for a thread, an `address` for any reader, or neither if there is no table. */
export interface TableGrant {
  /** The member's clocks. Undefined if there is no member. */
  readonly time?: { readonly nowMs: number; readonly wallMs: number } | undefined;
  readonly buffer?: ArrayBufferLike | undefined;
  readonly address?: string | undefined;
}

export interface TablePublisherOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'meter' | 'memory' | 'random'>;
  readonly rawNode: Pick<RawNode, 'isOwnQuorum' | 'lastIndex' | 'hasPendingSnapshot' | 'entries'>;
  readonly live: Pick<LiveState, 'appliedIndex' | 'current' | 'slices'>;
  /** Undefined unless this member has the `localReads` setting. */
  readonly lease: Pick<ReadLeaseHolder, 'renew' | 'latest'> | undefined;
  readonly isLearner: () => boolean;
  readonly onReads: (reads: TableRenewal) => void;
  readonly hasThread: boolean;
  /** Returns zeroed memory. Undefined unless the directory is shared. */
  readonly share: ((sizeBytes: number) => Promise<SharedMemory>) | undefined;
}

/** A table, and the store that it follows. */
interface Published {
  readonly table: KeyTable;
  readonly memory: SharedMemory | { readonly buffer: SharedArrayBuffer };
  readonly store: Store;
  readonly unlisten: () => void;
  /** The keys from this one on are not in the table yet. Undefined once it is complete. */
  next: Key | undefined;
}

/** The average number of keys in the buckets of a new table, and at which one in 400 lacks a slot. */
const bucketKeys = { initial: 12, max: 22 } as const;
const bucketsMin = 256;
const [tableBytesMax, rowBufferBytesMax] = [1024 ** 3, 16 * 1024 ** 2];
/** The keys that one slice adds to a new table. */
const sliceKeys = 4_000;
/** A larger transaction would block the event loop for too long, so the table is rebuilt in slices. */
const changesMax = 50_000;

export class TablePublisher implements EntryEffects, ReadPublisher {
  readonly #options: TablePublisherOptions;
  readonly #reads: Counter;
  #published: Published | undefined;
  #starting: Promise<void> | undefined;
  /** The entry whose effects are being marked, and afterward the last one. */
  #index = 0;
  #isStopped = false;

  constructor(options: TablePublisherOptions) {
    const { meter } = options.runtime;
    this.#options = options;
    this.#reads = meter.counter({
      name: 'quorate_read_cache_hits_total',
      help: 'Direct reads, which other threads and processes served without a request.',
    });
    const size = { name: 'quorate_key_table_bytes', help: 'Size of the shared memory for direct reads.' };
    meter.observedGauge(size, () => this.#published?.memory.buffer.byteLength ?? 0);
  }

  /** Counts a reader's reads, renews the read lease, and starts a table if there is none. Never rejects. */
  async renew(reads: TableRenewal): Promise<TableGrant> {
    const { runtime, lease, share, onReads } = this.#options;
    this.#reads.add(reads.getCount + reads.txnCount);
    onReads(reads);
    lease?.renew(runtime.clock.nowMs());
    // A table that could not be shared serves only a thread, so each renewal tries to replace it.
    const needsTable = this.#published === undefined || (share !== undefined && !('address' in this.#published.memory));
    if (needsTable && this.#lease() !== undefined) {
      this.#starting ??= this.#start().finally(() => {
        this.#starting = undefined;
      });
      // Without memory, reads are requests, and the next renewal tries again.
      await this.#starting.catch(() => {});
    }
    // A long heartbeat interval would let a sole voter's lease expire.
    this.publish();
    const memory = this.#published?.memory;
    const time = { nowMs: runtime.clock.nowMs(), wallMs: runtime.clock.wallMs() };
    if (memory === undefined || !('address' in memory)) return { time, buffer: memory?.buffer };
    memory.send();
    return { time, address: memory.address };
  }

  publish(): void {
    if (this.#published === undefined) return;
    const { table, store, next } = this.#published;
    const { current, appliedIndex } = this.#options.live;
    if (store !== current?.store) {
      this.#drop();
      return;
    }
    table.inode = current.backend.inode ?? 0;
    const lease = next === undefined ? this.#lease() : undefined;
    if (lease === undefined) {
      table.clearLease();
      // The unapplied entries may be replaced before there is a lease again.
      this.#index = appliedIndex;
      return;
    }
    this.#markPending(appliedIndex);
    table.publish(lease, appliedIndex, store.compactRevision);
  }

  /** Makes the row of a key that a get has requested available to the next one. */
  offer(keyBytes: Buffer): void {
    if (this.#published === undefined) return;
    const { table, store, next } = this.#published;
    if (next !== undefined || store !== this.#options.live.current?.store) return;
    const key = keyFromBytes(keyBytes);
    const id = store.find(key, 0);
    if (id === undefined || !table.buffers(store.rowBytesOf(id))) return;
    const { main, sub, row } = store.borrowRowOf(id);
    if (row === undefined) return;
    table.buffer(table.hashOf(key), main, sub, row);
    table.endUpdate(store.currentRevision);
  }

  /** Records that a stream has sent a message to an application. */
  countMessage(): void {
    this.#published?.table.countMessage();
  }

  /** Frees the table after the last other process has left, unless a thread may still need it. */
  release(): void {
    if (!this.#options.hasThread) this.#drop();
  }

  /** Ends the direct reads for good. */
  stop(): void {
    this.#isStopped = true;
    this.#drop();
  }

  changesKey(key: Buffer): void {
    const { table } = this.#published!;
    table.mark(table.hashOf(keyFromBytes(key)), this.#index);
  }

  deletesRange(): void {
    this.affectsAll();
  }

  revokesLease(): void {
    this.affectsAll();
  }

  affectsAll(): void {
    this.#published!.table.mark(undefined, this.#index);
  }

  /** Returns the latest lease of this term, even if it has expired. */
  #lease(): LeaseStart | undefined {
    const { runtime, rawNode, lease, isLearner } = this.#options;
    if (this.#isStopped || rawNode.hasPendingSnapshot || isLearner()) return undefined;
    return rawNode.isOwnQuorum ? { sentMs: runtime.clock.nowMs(), sentWallMs: runtime.clock.wallMs() } : lease?.latest;
  }

  #markPending(appliedIndex: number): void {
    const { rawNode } = this.#options;
    this.#index = Math.max(this.#index, appliedIndex);
    if (this.#index >= rawNode.lastIndex) return;
    for (const entry of rawNode.entries(this.#index + 1, rawNode.lastIndex + 1)) {
      this.#index = entry.index;
      effectsOf(entry, this);
    }
  }

  async #start(): Promise<void> {
    const { runtime, live, share, hasThread } = this.#options;
    const shape = this.#shapeFor(live.current?.store.keyCount ?? 0);
    const sizeBytes = tableBytesOf(shape);
    const shared = await share?.(sizeBytes).catch(() => undefined);
    const store = this.#isStopped ? undefined : live.current?.store;
    const memory =
      shared ?? (store && hasThread && !this.#published ? { buffer: new SharedArrayBuffer(sizeBytes) } : undefined);
    if (store === undefined || memory === undefined) return shared?.free();
    this.#drop();
    const table = new KeyTable(memory.buffer, shape, runtime.random.below(2 ** 31));
    const unlisten = store.onChanges((revision, changes) => this.#update(published, revision, changes));
    const published: Published = { table, memory, store, unlisten, next: '' };
    this.#published = published;
    if (shared !== undefined && runtime.memory !== undefined) runtime.memory.sharedBytes = sizeBytes;
    this.#index = live.appliedIndex;
    this.#build(published);
  }

  #shapeFor(keyCount: number): TableShape {
    const limitBytes = Math.min(this.#options.runtime.memory?.keyTableBytes ?? tableBytesMax, tableBytesMax);
    const rowBufferBytes = Math.min(Math.floor(limitBytes / 4), rowBufferBytesMax);
    const wanted = Math.max(keyCount / bucketKeys.initial, bucketsMin);
    return { bucketCount: Math.ceil(Math.min(wanted, (limitBytes - rowBufferBytes) / bucketBytes)), rowBufferBytes };
  }

  #build(published: Published): void {
    const { live } = this.#options;
    const { table, store, next } = published;
    if (published !== this.#published || store !== live.current?.store) return;
    published.next = store.visitCurrent(next!, sliceKeys, (key, main, sub) =>
      table.put(table.hashOf(key), main, sub, true),
    );
    table.endUpdate(store.currentRevision);
    if (published.next === undefined) this.publish();
    else live.slices.add(() => this.#build(published));
  }

  #update({ table, store, next }: Published, revision: number, changes: readonly Change[]): void {
    const { keyCount } = store;
    const isOutgrown =
      keyCount > bucketKeys.max * table.bucketCount && this.#shapeFor(keyCount).bucketCount > table.bucketCount;
    if (isOutgrown || changes.length > changesMax) {
      this.#drop();
      return;
    }
    for (const { type, key, sub, isCreation } of changes) {
      if (next !== undefined && key >= next) continue;
      if (type === 'put') table.put(table.hashOf(key), revision, sub, isCreation === true);
      else table.delete(table.hashOf(key));
    }
    table.endUpdate(revision);
  }

  #drop(): void {
    if (this.#published === undefined) return;
    const { table, memory, unlisten } = this.#published;
    this.#published = undefined;
    unlisten();
    table.drop();
    if ('free' in memory) memory.free();
    if (this.#options.runtime.memory !== undefined) this.#options.runtime.memory.sharedBytes = 0;
  }
}
