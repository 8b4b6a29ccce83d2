/**
 * Delivers changes to watchers. Synced watchers receive each transaction's events during apply.
 * Slow watchers and those that start in the past catch up from the stored rows, in slices.
 *
 * | state | meaning | transition |
 * |---|---|---|
 * | synced | has all its events up to the store's revision | blocked, on an event while its stream is full |
 * | unsynced | needs history from `next` on | synced, when a slice reaches the store's revision |
 * | blocked | needs history from `next` on, but its stream is full | unsynced, when the stream drains |
 *
 * A stream accepts every batch, but gets no more once it reports that it is full. Later events are
 * not buffered; they are read from the rows after it drains. A client that stops reading therefore
 * costs only its stream's limit plus one slice. If compaction overtakes it, it gets an error, never
 * a gap.
 *
 * A transaction larger than a slice is not delivered during apply. Its watchers become unsynced and
 * receive it over several event loop iterations. Under a memory limit, previous records count
 * toward a slice, and a watcher is canceled if its events of one revision do not fit.
 *
 * The hub outlives stores. When a snapshot replaces the store, each watcher resumes from its next
 * revision in the new one.
 */
import { type Clock, type Counter, invariant, type Meter } from '@quorate/base';
import type { HistoryLimits } from '../past-changes.ts';
import type { ScanLimits } from '../row-store.ts';
import type { Store } from '../store.ts';
import type { Change, ChangeListener } from '../types.ts';
import { LargeRevision, meets, spanOf } from './large-revision.ts';
import { SendTimes } from './send-times.ts';
import { encodedEvents, WatchEvent } from './watch-events.ts';
import { type StreamHost, type Watcher, type WatchSink, WatchStream } from './watch-stream.ts';
import { WatcherGroup } from './watcher-group.ts';

/** Default limits of one catch-up slice, which takes a few milliseconds. */
const sliceDefault: ScanLimits = { rowsMax: 1000, sizeBytes: 512 * 1024 };

/**
 * Blocked watchers of one stream that resume per slice. The stream may soon be full again, and
 * every watcher that resumed in vain has to be blocked once more.
 */
export const resumedPerSlice = 1_024;

/** Shares of `revisionBytesMax`: for events that are sent during apply, and for all watchers. */
const immediateShare = 1 / 8;
const collectedShare = 1.25;

/** Dependencies of a hub. */
export interface WatchHubOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly slice?: ScanLimits | undefined;
  /** The memory for one watcher's events of one revision. Default: no limit. */
  readonly revisionBytesMax?: (() => number) | undefined;
  /** Called when reading history hits a fatal error. */
  readonly onFatal: (error: unknown) => void;
}

/** All watchers of a member. */
export class WatchHub {
  readonly #options: WatchHubOptions;
  readonly #slice: HistoryLimits;
  readonly #revisionBytesMax: () => number;
  readonly #synced = new WatcherGroup<Watcher>();
  readonly #unsynced = new WatcherGroup<Watcher>();
  readonly #blocked = new Set<Watcher>();
  /** Streams that have drained and still have blocked watchers. */
  readonly #resuming = new Set<WatchStream>();
  /** Streams with a pending progress request. */
  readonly #awaiting = new Set<WatchStream>();
  readonly #events: Counter;
  readonly #times: SendTimes;
  readonly #host: StreamHost;
  readonly #listener: ChangeListener = (revision, changes) => this.#notify(revision, changes);
  #store: Store | undefined;
  #detach: (() => void) | undefined;
  #revision = 0;
  #streamCount = 0;
  #pendingCount = 0;
  #watcherCount = 0;
  #prevKvCount = 0;
  #sliceIsDue = false;
  /** The large revision being delivered, which takes priority over other catch-up work. */
  #large: LargeRevision | undefined;
  /** Alternates the start of slices between the most and the least lagging watcher. */
  #fromFurthest = true;

  constructor(options: WatchHubOptions) {
    this.#options = options;
    this.#revisionBytesMax = options.revisionBytesMax ?? (() => Number.POSITIVE_INFINITY);
    const sizeOf = options.revisionBytesMax && ((change: Change) => this.#sizeOf(change));
    this.#slice = { ...(options.slice ?? sliceDefault), sizeOf };
    this.#host = this.#asHost();
    const { clock, meter } = options;
    this.#times = new SendTimes(clock, meter);
    const gauge = (name: string, help: string, read: () => number): void => meter.observedGauge({ name, help }, read);
    gauge('etcd_debugging_mvcc_watch_stream_total', 'Open watch streams.', () => this.#streamCount);
    gauge('etcd_debugging_mvcc_watcher_total', 'Number of watchers.', () => this.#watcherCount);
    gauge('etcd_debugging_mvcc_slow_watcher_total', 'Watchers that are not synced.', () => this.slowCount);
    gauge(
      'etcd_debugging_mvcc_pending_events_total',
      'Events sent to streams that have not read them yet.',
      () => this.#pendingCount,
    );
    this.#events = meter.counter({
      name: 'etcd_debugging_mvcc_events_total',
      help: 'Events sent to watchers.',
    });
  }

  /** Number of watchers that are not synced. */
  get slowCount(): number {
    return this.#watcherCount - this.#synced.size;
  }

  /**
   * Returns the oldest revision that a lagging watcher still needs, or undefined if all are synced.
   */
  oldestMissed(): number | undefined {
    let oldest = Number.POSITIVE_INFINITY;
    for (const watchers of [this.#unsynced, this.#blocked]) {
      for (const { next } of watchers) oldest = Math.min(oldest, next);
    }
    return oldest === Number.POSITIVE_INFINITY ? undefined : oldest;
  }

  get watcherCount(): number {
    return this.#watcherCount;
  }

  get streamCount(): number {
    return this.#streamCount;
  }

  /** Switches to `store`, whose revision must be at least the last one delivered. */
  attach(store: Store): void {
    this.detach();
    const delivered = this.#revision;
    invariant(store.currentRevision >= delivered, 'store revision is below the last revision delivered to watchers', {
      revision: store.currentRevision,
      given: delivered,
    });
    this.#store = store;
    this.#revision = store.currentRevision;
    this.#detach = store.onChanges(this.#listener);
    if (this.#revision > delivered) this.#markUnsynced(delivered);
    this.#wake();
  }

  /** Stops reading until the next {@link attach}. Watchers are kept. */
  detach(): void {
    this.#detach?.();
    this.#detach = undefined;
    this.#store = undefined;
    this.#large = undefined;
  }

  /** Opens a stream that delivers its watchers' events to `sink`. */
  open(sink: WatchSink): WatchStream {
    this.#streamCount++;
    return new WatchStream(this.#host, sink);
  }

  #asHost(): StreamHost {
    const revision = (): number => this.#revision;
    return {
      get revision() {
        return revision();
      },
      enter: (watcher) => this.#enter(watcher),
      leave: (watcher) => this.#leave(watcher),
      release: (stream) => this.#release(stream),
      progressWanted: (stream) => {
        this.#awaiting.add(stream);
        this.#sendProgress();
      },
      streamClosed: (stream) => {
        this.#clearPending(stream);
        this.#streamCount--;
        this.#awaiting.delete(stream);
        this.#resuming.delete(stream);
      },
    };
  }

  /** Handles the changes of the store's new `revision`. Called during apply. */
  #notify(revision: number, changes: readonly Change[]): void {
    this.#revision = revision;
    if (this.#synced.size > 0 && this.#isLarge(changes)) {
      this.#postpone(revision, changes);
    } else if (this.#synced.size > 0) {
      const touched: Watcher[] = [];
      for (const change of changes) this.#collect({ group: this.#synced, from: 0 }, change, touched);
      if (touched.length > 0) this.#sendSynced(touched, revision);
    }
    if (this.#awaiting.size > 0) this.#sendProgress();
  }

  #isLarge(changes: readonly Change[]): boolean {
    const { rowsMax, sizeOf } = this.#slice;
    if (changes.length > rowsMax) return true;
    if (sizeOf === undefined || changes.length === 1) return false;
    let bytes = 0;
    for (const change of changes) bytes += sizeOf(change);
    return bytes > this.#revisionBytesMax() * immediateShare;
  }

  /** Returns the size of the largest event that a watcher may get for `change`. */
  #sizeOf({ key, modRevision, record }: Change): number {
    return record.length + (this.#prevKvCount === 0 ? 0 : this.#store!.rowBytesAt(key, modRevision - 1));
  }

  #sendSynced(touched: readonly Watcher[], revision: number): void {
    this.#times.begin();
    for (const watcher of touched) {
      if (watcher.state === 'canceled') continue;
      if (watcher.stream.blocked) this.#block(watcher, revision);
      else this.#send(watcher);
    }
    this.#times.end();
  }

  /**
   * Marks the watchers affected by a large `revision` as unsynced, so that they read it from the
   * rows.
   */
  #postpone(revision: number, changes: readonly Change[]): void {
    const span = spanOf(changes);
    for (const watcher of [...this.#synced]) {
      if (watcher.next > revision || !meets(watcher, span)) continue;
      watcher.next = revision;
      this.#move(watcher, watcher.stream.blocked ? 'blocked' : 'unsynced');
    }
    this.#wake();
  }

  /**
   * Adds the event for `change` to the pending list of each matching watcher whose next revision is
   * at least `from`.
   */
  #collect(
    { group, from }: { readonly group: WatcherGroup<Watcher>; readonly from: number },
    change: Change,
    touched: Watcher[],
  ): void {
    let event: WatchEvent | undefined;
    group.match(change.key, (watcher) => {
      if (watcher.next < from || watcher.next > change.modRevision || !watcher.wants(change.type)) return;
      event ??= this.#eventOf(change);
      if (watcher.pending.length === 0) touched.push(watcher);
      watcher.pending.push(event);
    });
  }

  #eventOf(change: Change): WatchEvent {
    return new WatchEvent(change, () => this.#store?.recordAt(change.key, change.modRevision - 1));
  }

  /** Sends a watcher `events`, by default its pending ones. */
  #send(watcher: Watcher, events = encodedEvents(watcher.pending, watcher.prevKv)): void {
    const { pending, stream } = watcher;
    this.#events.add(events.length);
    this.#times.delivered(events.length);
    pending.length = 0;
    watcher.receivedEvents = true;
    if (stream.sink.events(watcher, { revision: this.#revision, events })) return;
    stream.block();
    // The sink may have canceled the watcher during delivery.
    if (watcher.state === 'canceled') return;
    stream.pendingCount += events.length;
    this.#pendingCount += events.length;
  }

  /** Blocks a synced watcher at `revision` because its stream is full. */
  #block(watcher: Watcher, revision: number): void {
    watcher.pending.length = 0;
    watcher.next = revision;
    this.#move(watcher, 'blocked');
  }

  #enter(watcher: Watcher): void {
    this.#watcherCount++;
    this.#prevKvCount += Number(watcher.prevKv);
    this.#synced.add(watcher);
    if (watcher.next > this.#revision) return;
    this.#move(watcher, watcher.stream.blocked ? 'blocked' : 'unsynced');
    this.#wake();
  }

  #leave(watcher: Watcher): void {
    this.#watcherCount--;
    this.#prevKvCount -= Number(watcher.prevKv);
    watcher.pending.length = 0;
    this.#move(watcher, 'canceled');
    if (this.#awaiting.size > 0) this.#sendProgress();
  }

  #move(watcher: Watcher, state: Watcher['state']): void {
    const { stream, state: before } = watcher;
    if (before === 'synced') this.#synced.remove(watcher);
    else if (before === 'unsynced') this.#removeUnsynced(watcher);
    else if (before === 'blocked') {
      stream.blockedWatchers.delete(watcher);
      this.#blocked.delete(watcher);
    }
    if (state === 'synced') this.#synced.add(watcher);
    else if (state === 'unsynced') this.#unsynced.add(watcher);
    else if (state === 'blocked') {
      stream.blockedWatchers.add(watcher);
      this.#blocked.add(watcher);
    }
    const isLagging = (one: Watcher['state']): boolean => one === 'unsynced' || one === 'blocked';
    stream.unsyncedCount += Number(isLagging(state)) - Number(isLagging(before));
    watcher.state = state;
  }

  #removeUnsynced(watcher: Watcher): void {
    this.#unsynced.remove(watcher);
    this.#large?.remove(watcher);
  }

  #release(stream: WatchStream): void {
    this.#clearPending(stream);
    this.#resumeSome(stream);
    this.#wake();
    if (this.#awaiting.size > 0) this.#sendProgress();
  }

  /** Resumes the watchers that have been blocked the longest, unless the stream is full again. */
  #resumeSome(stream: WatchStream): void {
    let left = stream.blocked ? 0 : resumedPerSlice;
    for (const watcher of stream.blockedWatchers) {
      if (left-- === 0) break;
      this.#move(watcher, 'unsynced');
    }
    if (stream.blocked || stream.blockedWatchers.size === 0) this.#resuming.delete(stream);
    else this.#resuming.add(stream);
  }

  #clearPending(stream: WatchStream): void {
    this.#pendingCount -= stream.pendingCount;
    stream.pendingCount = 0;
  }

  /**
   * Marks synced watchers as unsynced after the store jumped past `delivered`, the last revision
   * delivered.
   */
  #markUnsynced(delivered: number): void {
    for (const watcher of [...this.#synced]) {
      watcher.next = Math.max(watcher.next, delivered + 1);
      if (watcher.next <= this.#revision) this.#move(watcher, watcher.stream.blocked ? 'blocked' : 'unsynced');
    }
  }

  /** Schedules a catch-up slice if any watcher is unsynced. */
  #wake(): void {
    if (this.#sliceIsDue || this.#unsynced.size + this.#resuming.size === 0 || this.#store === undefined) return;
    this.#sliceIsDue = true;
    this.#options.clock.soon(() => {
      this.#sliceIsDue = false;
      try {
        this.#catchUp();
      } catch (error) {
        // This runs from a timer, so there is no caller to throw to.
        this.#options.onFatal(error);
      }
    });
  }

  /**
   * Runs one catch-up slice: reads a batch of history and sends it to all watchers whose next
   * revision is in it.
   */
  #catchUp(): void {
    const store = this.#store;
    if (store === undefined) return;
    this.#cancelCompacted(store.compactRevision);
    if (this.#large === undefined) this.#readHistory(store);
    else this.#continueLarge(store, this.#large);
    for (const stream of this.#resuming) this.#resumeSome(stream);
    if (this.#awaiting.size > 0) this.#sendProgress();
    this.#wake();
  }

  #readHistory(store: Store): void {
    const from = this.#sliceStart();
    if (from === undefined) return;
    const { changes, through, rest } = store.changesFrom(from, this.#slice);
    if (rest === undefined) {
      this.#sendHistory(changes, { from, through });
      return;
    }
    const concerned = [...this.#unsynced].filter(({ next }) => next >= from && next <= through);
    this.#large = new LargeRevision(through, concerned);
    this.#gather(this.#large, changes, rest);
  }

  /**
   * Runs the next slice of a large revision, either reading more of it or sending it to the next
   * watcher.
   */
  #continueLarge(store: Store, large: LargeRevision): void {
    const { revision, rest, collected, watchers } = large;
    if (watchers.size > 0 && rest !== undefined) {
      const next = store.changesOf(revision, rest, this.#slice);
      this.#gather(large, next.changes, next.rest);
      return;
    }
    for (const [watcher, { events }] of collected) {
      collected.delete(watcher);
      this.#sendUnsynced([watcher], revision, events);
      return;
    }
    this.#large = undefined;
    this.#pass([...watchers], { from: 0, through: revision });
  }

  /** Collects part of a large revision, within the memory limit. */
  #gather(large: LargeRevision, changes: readonly Change[], rest: number | undefined): void {
    large.rest = rest;
    for (const change of changes) large.collect(this.#eventOf(change));
    if (large.sizeBytes <= this.#revisionBytesMax()) return;
    for (const [watcher, { sizeBytes }] of large.collected) {
      if (sizeBytes <= this.#revisionBytesMax()) continue;
      watcher.stream.sink.oversized(watcher, large.revision);
      watcher.stream.remove(watcher);
    }
    if (large.sizeBytes > this.#revisionBytesMax() * collectedShare) this.#large = large.halved();
  }

  #cancelCompacted(compactRevision: number): void {
    for (const watcher of this.#unsynced) {
      if (watcher.next >= compactRevision) continue;
      // Notify before removing the watcher. Removal may make the stream current, and a progress
      // response must not precede the compaction error.
      watcher.stream.sink.compacted(watcher, compactRevision);
      watcher.stream.remove(watcher);
    }
  }

  /** Returns the first revision of the next slice, or undefined if no watcher is unsynced. */
  #sliceStart(): number | undefined {
    let furthest = Number.POSITIVE_INFINITY;
    let nearest = 0;
    for (const { next } of this.#unsynced) {
      furthest = Math.min(furthest, next);
      nearest = Math.max(nearest, next);
    }
    if (nearest === 0) return undefined;
    this.#fromFurthest = !this.#fromFurthest;
    return this.#fromFurthest ? furthest : nearest;
  }

  #sendHistory(changes: readonly Change[], { from, through }: { from: number; through: number }): void {
    const touched: Watcher[] = [];
    for (const change of changes) this.#collect({ group: this.#unsynced, from }, change, touched);
    this.#sendUnsynced(touched, through);
    this.#pass(this.#unsynced, { from, through });
  }

  /**
   * Sends unsynced watchers their pending events or `events`, which are complete up to `through`.
   */
  #sendUnsynced(watchers: readonly Watcher[], through: number, events?: readonly Buffer[]): void {
    this.#times.begin();
    for (const watcher of watchers) {
      if (watcher.state !== 'unsynced') continue;
      if (watcher.stream.blocked) {
        watcher.pending.length = 0;
        this.#move(watcher, 'blocked');
      } else {
        watcher.next = through + 1;
        this.#send(watcher, events);
      }
    }
    this.#times.end();
  }

  /** Advances watchers past a batch of history, including those that had no events in it. */
  #pass(watchers: Iterable<Watcher>, { from, through }: { from: number; through: number }): void {
    for (const watcher of watchers) {
      if (watcher.next >= from && watcher.next <= through) watcher.next = through + 1;
      if (watcher.next > this.#revision) this.#move(watcher, 'synced');
    }
  }

  #sendProgress(): void {
    for (const stream of this.#awaiting) {
      if (stream.size > 0 && (stream.blocked || !stream.isCurrent())) continue;
      this.#awaiting.delete(stream);
      if (stream.size > 0) stream.sink.progress(this.#revision);
    }
  }
}
