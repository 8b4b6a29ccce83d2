/**
 * The state of one watch, independent of streams: its resume revision and its buffered updates.
 *
 * The resume revision advances only past complete revisions. In a fragmented response, the newest
 * revision is held until the last fragment arrives. It is dropped if the stream breaks first,
 * because it will be sent again.
 */

import { AsyncResource } from 'node:async_hooks';
import { Deferred, debugAssert } from '@quorate/base';
import { type Event, type KeyValue, ResponseHeader, WatchCreateRequest, type WatchResponse } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import { toInt64 } from '../common/check-options.ts';
import { ClosedError } from '../common/errors.ts';
import { Mailbox } from '../common/mailbox.ts';
import { KnownStore } from './known-store.ts';
import type { Coverage } from './progress-requests.ts';
import type { Watcher, WatchOptions, WatchUpdate } from './watch.ts';

/** A watch's interface to its shared stream. */
export interface WatchHost {
  /** The endpoint of the stream, or undefined while it is not open. */
  readonly endpoint: string | undefined;
  /** Suspends the watch because its buffer is full, until {@link drained} is called. */
  full(watch: WatchState): void;
  drained(watch: WatchState): void;
  /** Requests a progress response for the watch. */
  wantsProgress(watch: WatchState): void;
  /** Returns true if progress requests cannot advance a watch beyond `revision` on the current stream. */
  cannotAdvance(revision: number): boolean;
  /** Removes a watch whose reader has stopped. */
  left(watch: WatchState): void;
}

/** Returns the endpoint that currently serves a watch, or undefined while it has no stream. */
export function endpointOfWatch(watcher: Watcher): string | undefined {
  return watcher instanceof WatchState ? watcher.endpoint : undefined;
}

const bufferBytesDefault = 8 * 1024 * 1024;
/** Estimated memory overhead per event or update. */
const overheadBytes = 200;

export class WatchState implements Watcher {
  /** `Caller.storeReplacedAtMs` as of the revision at which the watch started. */
  storeReplacedAtMs = 0;
  /** A reader that continues an earlier watch sets this to that watch's, before the first response. */
  store: KnownStore = new KnownStore();
  readonly #options: WatchOptions;
  readonly #host: WatchHost;
  readonly #request: WatchCreateRequest;
  readonly #bufferBytesMax: number;
  readonly #updates: Mailbox<WatchUpdate>;
  readonly #created = new Deferred<ResponseHeader>();
  readonly #abort = (): void => this.#end((updates) => updates.abort(this.#options.signal?.reason));
  /** Revision of the last event queued for the reader. */
  #lastRevision = 0;
  /** The response header with the highest revision so far. */
  #newest: ResponseHeader | undefined;
  /** Revision at which to resume on a new stream, or 0 for the current one. */
  #nextRevision: number;
  /** Events of the newest revision in a fragmented response that is still incomplete. */
  #partial: Event[] = [];
  #wasCreated = false;
  #wantsProgress = false;
  #bufferedBytes = 0;
  #isFull = false;
  readonly #shouldResume: WatchOptions['shouldResume'];

  constructor(request: WatchCreateRequest, options: WatchOptions, host: WatchHost) {
    this.#options = options;
    this.#host = host;
    this.#request = request;
    // The shared stream runs in the async context of its first watch.
    this.#shouldResume = options.shouldResume && AsyncResource.bind(() => options.shouldResume?.() !== false);
    this.#nextRevision = toInt64(options.startRevision);
    this.#bufferBytesMax = options.bufferBytesMax ?? bufferBytesDefault;
    this.#updates = new Mailbox({ onTake: (update) => this.#taken(update), onLeave: () => this.#left() });
    options.signal?.addEventListener('abort', this.#abort, { once: true });
  }

  get created(): Promise<ResponseHeader> {
    return this.#created.promise;
  }

  get endpoint(): string | undefined {
    return this.#host.endpoint;
  }

  /** True while the watch is suspended because its buffer is full. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** True while a progress request is outstanding. */
  get awaitsProgress(): boolean {
    return this.#wantsProgress;
  }

  /** True if `requestProgress` cannot advance the watch on its current stream, although the store may be ahead. */
  get lacksProgress(): boolean {
    return this.#host.cannotAdvance(this.#nextRevision - 1);
  }

  /** The newest header that the watch has seen, or undefined before a member has accepted it. */
  get newest(): ResponseHeader | undefined {
    return this.#newest;
  }

  /** Whether the watch continues from a revision, instead of starting at the current one. */
  get hasPosition(): boolean {
    return this.#nextRevision !== 0;
  }

  /** The watched keys. */
  get range(): Pick<WatchCreateRequest, 'key' | 'rangeEnd'> {
    return WatchCreateRequest.create(this.#request);
  }

  /** Returns the request that resumes this watch at its current position. */
  createRequest(): WatchCreateRequest {
    debugAssert(this.#partial.length === 0, 'watch resumes with fragments of another stream');
    debugAssert(
      this.#lastRevision === 0 || this.#nextRevision > this.#lastRevision,
      'watch resumes before its last event',
    );
    return WatchCreateRequest.create({ ...this.#request, startRevision: this.#nextRevision });
  }

  /** Records that a member accepted the watch. */
  accept(header: ResponseHeader | undefined): void {
    // When etcd's gRPC proxy confirms a watch itself, it echoes the start revision, which the store may not have reached.
    const isEcho = header?.clusterId === 0n && header.revision === this.#nextRevision;
    const known = isEcho ? header : this.#see(header);
    // Pin "now" to a revision, so that the watch misses nothing when it resumes.
    if (this.#nextRevision === 0) this.#nextRevision = known.revision + 1;
    if (this.#wasCreated) return;
    this.#wasCreated = true;
    this.#created.resolve(known);
    if (this.#options.createdNotify === true) this.#enqueue({ kind: 'created', header: known });
  }

  /** Handles a response with events, or a progress notification for this watch. */
  receive(response: WatchResponse): void {
    const header = this.#see(response.header);
    if (response.events.length === 0 && !response.fragment && this.#partial.length === 0) {
      this.#progress(header);
      return;
    }
    this.#take(header, this.#completeRevisions(response));
  }

  /** Handles a stream-wide progress response. The reader is never told of a revision that the watch may not have reached. */
  streamProgress(header: ResponseHeader, coverage: Coverage): void {
    this.#see(header);
    if (coverage === 'covered') this.#moveTo(header.revision + 1);
    const revision = Math.min(header.revision, this.#nextRevision - 1);
    // After a stale response, another request gets a better one.
    if (!this.#wantsProgress || (coverage === 'stale' && revision < header.revision)) return;
    this.#wantsProgress = false;
    this.#enqueue({ kind: 'progress', header: { ...header, revision } });
  }

  /** Discards incomplete fragments when the watch leaves its stream. */
  detach(): void {
    this.#partial = [];
  }

  /** Returns what ends the watch now that its stream broke, or undefined if it may resume. */
  reasonNotToResume(): { readonly error: unknown } | undefined {
    try {
      const resumes = !this.#wasCreated || this.#shouldResume?.() !== false;
      return resumes ? undefined : { error: new ClosedError() };
    } catch (error) {
      return { error };
    }
  }

  /** Ends the watch permanently. For a ClosedError, the reader's loop ends without an error. */
  fail(error: unknown): void {
    this.#finish();
    this.#created.reject(error);
    if (error instanceof ClosedError) this.#updates.end();
    else this.#updates.fail(error);
  }

  requestProgress(): void {
    if (this.#updates.hasEnded) return;
    this.#wantsProgress = true;
    this.#host.wantsProgress(this);
  }

  cancel(): void {
    this.#end((updates) => updates.drop());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.cancel();
  }

  next(): Promise<IteratorResult<WatchUpdate, undefined>> {
    return this.#updates.next();
  }

  return(): Promise<IteratorResult<WatchUpdate, undefined>> {
    return this.#updates.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #see(header: ResponseHeader | undefined): ResponseHeader {
    const known = ResponseHeader.create(header);
    if (known.revision >= (this.#newest?.revision ?? 0)) this.#newest = known;
    return known;
  }

  #progress(header: ResponseHeader): void {
    this.#moveTo(header.revision + 1);
    this.#enqueue({ kind: 'progress', header });
  }

  /** Returns the events of complete revisions, including those from earlier fragments. */
  #completeRevisions({ events, fragment }: WatchResponse): Event[] {
    const all = this.#partial.length === 0 ? events : [...this.#partial, ...events];
    const newest = revisionOf(all.at(-1));
    const isComplete = (event: Event): boolean => !fragment || revisionOf(event) < newest;
    this.#partial = fragment ? all.filter((event) => !isComplete(event)) : [];
    return all.filter((event) => isComplete(event) && revisionOf(event) > this.#lastRevision);
  }

  #take(header: ResponseHeader, events: Event[]): void {
    if (events.length === 0) return;
    this.#lastRevision = revisionOf(events.at(-1));
    this.#moveTo(this.#lastRevision + 1);
    // Members always include `kv` in an event.
    this.#enqueue({ kind: 'events', header, events: events as WatchEvent[] });
  }

  /** Queues an update for the reader. Progress updates count toward the buffer limit too. */
  #enqueue(update: WatchUpdate): void {
    this.#bufferedBytes += sizeOf(update);
    this.#updates.push(update);
    if (this.#isFull || this.#bufferedBytes <= this.#bufferBytesMax) return;
    this.#isFull = true;
    this.#host.full(this);
  }

  #moveTo(revision: number): void {
    this.#nextRevision = Math.max(this.#nextRevision, revision);
  }

  #taken(update: WatchUpdate): void {
    this.#bufferedBytes -= sizeOf(update);
    debugAssert(this.#bufferedBytes >= 0, 'buffer of a watch has a negative size');
    // Resume at half capacity, so that a slightly slow reader does not recreate the watch on every
    // update.
    if (!this.#isFull || this.#bufferedBytes > this.#bufferBytesMax / 2) return;
    this.#isFull = false;
    if (!this.#updates.hasEnded) this.#host.drained(this);
  }

  #end(finish: (updates: Mailbox<WatchUpdate>) => void): void {
    const isFirst = !this.#updates.hasEnded;
    finish(this.#updates);
    if (isFirst) this.#left();
  }

  #left(): void {
    this.#finish();
    this.#created.reject(this.#options.signal?.aborted === true ? this.#options.signal.reason : new Error('cancelled'));
    this.#host.left(this);
  }

  #finish(): void {
    this.#options.signal?.removeEventListener('abort', this.#abort);
  }
}

function revisionOf(event: Event | undefined): number {
  return event?.kv?.modRevision ?? 0;
}

function sizeOf(update: WatchUpdate): number {
  if (update.kind !== 'events') return overheadBytes;
  return update.events.reduce((sum, { kv, prevKv }) => sum + overheadBytes + bytesOf(kv) + bytesOf(prevKv), 0);
}

function bytesOf(kv: KeyValue | undefined): number {
  return kv === undefined ? 0 : kv.key.length + kv.value.length;
}
