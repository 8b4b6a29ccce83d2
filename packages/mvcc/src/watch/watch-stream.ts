/**
 * The watchers of one stream: id assignment, creation, cancellation and progress requests. WatchHub
 * delivers their events.
 */
import { invariant, type Key } from '@quorate/base';
import { unbounded } from '../index/interval-tree.ts';
import type { WatchEvent } from './watch-events.ts';

/** The keys and options of a watcher. */
export interface WatchOptions {
  /** The watch id, or 0n to have the stream assign one. */
  readonly id: bigint;
  readonly key: Key;
  /** Range end. Absent or empty watches only `key`, and `'\0'` means no upper bound. */
  readonly end?: Key | undefined;
  /** First revision to deliver, or 0 for the next one. */
  readonly startRevision: number;
  readonly noPut?: boolean | undefined;
  readonly noDelete?: boolean | undefined;
  /** Include the key's previous record in events, unless it has been compacted. */
  readonly prevKv?: boolean | undefined;
}

/** The reason that a watcher could not be created. */
export type WatchRejection = 'emptyRange' | 'duplicateId' | 'compacted';

/** A batch of events, in order and covering complete revisions. */
export interface WatchBatch {
  /** The store's revision at the time of delivery; not below that of any event. */
  readonly revision: number;
  /** Encoded events. Watchers that receive identical events may share the list. */
  readonly events: readonly Buffer[];
}

/** Receives a stream's responses. It must accept all of them, in order. */
export interface WatchSink {
  /** Accepts a batch. Returns false to block further events until {@link WatchStream.resume}. */
  events(watcher: Watcher, batch: WatchBatch): boolean;
  /** Reports that the watcher is canceled because events that it needed were compacted. */
  compacted(watcher: Watcher, compactRevision: number): void;
  /** Reports that the watcher is canceled because its events of `revision` exceed the limit. */
  oversized(watcher: Watcher, revision: number): void;
  /** Responds to a progress request: all watchers have received their events up to `revision`. */
  progress(revision: number): void;
}

/**
 * The state of a watcher. `synced`: it is caught up and receives changes as they happen.
 * `unsynced`: it is catching up from `next`. `blocked`: it is unsynced and its stream is full.
 * `canceled`: it was removed.
 */
export type WatcherState = 'synced' | 'unsynced' | 'blocked' | 'canceled';

/** A single watch on a key or range. */
export class Watcher {
  readonly id: bigint;
  readonly key: Key;
  readonly end: Key | undefined;
  readonly prevKv: boolean;
  readonly stream: WatchStream;
  readonly #noPut: boolean;
  readonly #noDelete: boolean;
  state: WatcherState = 'synced';
  /** The first revision not yet delivered. For a synced watcher, this is only a lower bound. */
  next: number;
  /** Whether the watcher has received events since this flag was last cleared. */
  receivedEvents = false;
  /** Events collected for the next delivery. */
  readonly pending: WatchEvent[] = [];

  constructor(stream: WatchStream, id: bigint, options: WatchOptions, next: number) {
    this.stream = stream;
    this.id = id;
    this.key = options.key;
    const { end } = options;
    if (end === undefined || end === '') this.end = undefined;
    else this.end = end === '\0' ? unbounded : end;
    this.prevKv = options.prevKv === true;
    this.#noPut = options.noPut === true;
    this.#noDelete = options.noDelete === true;
    this.next = next;
  }

  /** Returns whether the watcher is synced and the store's `revision` has reached its start. */
  isCurrent(revision: number): boolean {
    return this.state === 'synced' && this.next <= revision + 1;
  }

  /** Returns whether the watcher's filters allow this event type. */
  wants(type: 'put' | 'delete'): boolean {
    return type === 'put' ? !this.#noPut : !this.#noDelete;
  }
}

/** The hub operations that a stream uses. */
export interface StreamHost {
  readonly revision: number;
  /** Registers a new watcher. */
  enter(watcher: Watcher): void;
  /** Unregisters a watcher. */
  leave(watcher: Watcher): void;
  /** Lets the blocked watchers of a resumed stream catch up. */
  release(stream: WatchStream): void;
  /** Registers a progress request and responds to it as soon as possible. */
  progressWanted(stream: WatchStream): void;
  streamClosed(stream: WatchStream): void;
}

/** The watchers of one client stream, with ids scoped to that stream. */
export class WatchStream {
  readonly sink: WatchSink;
  readonly #host: StreamHost;
  readonly #watchers = new Map<bigint, Watcher>();
  #nextId = 0n;
  /** Watchers whose start revision was in the future when it was last checked. */
  readonly #future = new Set<Watcher>();
  /** Earliest revision at which a progress request can be fulfilled. */
  #currentFrom = 0;
  #closed = false;
  #blocked = false;
  /** Number of watchers that are not synced. */
  unsyncedCount = 0;
  /** Number of events in the batch that blocked the stream. Cleared when it resumes. */
  pendingCount = 0;
  /** Watchers that missed events while the stream was blocked. */
  readonly blockedWatchers: Set<Watcher> = new Set();

  constructor(host: StreamHost, sink: WatchSink) {
    this.#host = host;
    this.sink = sink;
  }

  /** The store's revision. */
  get revision(): number {
    return this.#host.revision;
  }

  get size(): number {
    return this.#watchers.size;
  }

  /** Whether the sink is applying backpressure. */
  get blocked(): boolean {
    return this.#blocked;
  }

  /**
   * Creates a watcher. No events are delivered until the caller yields to the event loop or writes
   * to the store.
   */
  watch(options: WatchOptions): Watcher | WatchRejection {
    invariant(!this.#closed, 'watch on a closed stream');
    const { key, end, startRevision } = options;
    if (startRevision < 0) return 'compacted';
    if (end !== undefined && end !== '' && end !== '\0' && key >= end) return 'emptyRange';
    if (this.#watchers.has(options.id) && options.id !== 0n) return 'duplicateId';
    const next = startRevision === 0 ? this.revision + 1 : startRevision;
    const watcher = new Watcher(this, this.#idFor(options.id), options, next);
    this.#watchers.set(watcher.id, watcher);
    if (next > this.revision + 1) this.#future.add(watcher);
    this.#host.enter(watcher);
    return watcher;
  }

  /** Returns the watcher with the given id. */
  find(id: bigint): Watcher | undefined {
    return this.#watchers.get(id);
  }

  /** Cancels a watcher and frees its id. Idempotent. */
  remove(watcher: Watcher): void {
    if (watcher.state === 'canceled') return;
    this.#watchers.delete(watcher.id);
    if (this.#future.delete(watcher)) this.#currentFrom = 0;
    this.#host.leave(watcher);
  }

  /**
   * Requests a call to {@link WatchSink.progress} once every watcher has caught up, which may be
   * immediately. A stream without watchers gets no response.
   */
  requestProgress(): void {
    this.#host.progressWanted(this);
  }

  /** Returns whether every watcher is synced and none has a future start revision. */
  isCurrent(): boolean {
    if (this.unsyncedCount > 0 || this.revision < this.#currentFrom) return false;
    for (const watcher of this.#future) {
      // Cache the bound to avoid rescanning these watchers at every revision until then.
      if (watcher.next > this.revision + 1) this.#currentFrom = Math.max(this.#currentFrom, watcher.next - 1);
      else this.#future.delete(watcher);
    }
    return this.revision >= this.#currentFrom;
  }

  /** Stops event delivery until {@link resume}. */
  block(): void {
    this.#blocked = true;
  }

  /** Resumes event delivery. */
  resume(): void {
    if (!this.#blocked || this.#closed) return;
    this.#blocked = false;
    this.#host.release(this);
  }

  /** Cancels all watchers. Idempotent. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    for (const watcher of [...this.#watchers.values()]) this.remove(watcher);
    this.#host.streamClosed(this);
  }

  #idFor(asked: bigint): bigint {
    if (asked !== 0n) return asked;
    while (this.#watchers.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }
}
