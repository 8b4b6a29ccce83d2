/**
 * The Watch service: turns requests into watchers on the hub, and events into responses. Responses
 * are ordered: "created" precedes a watch's first event, events are in revision order, and a
 * progress notification follows all events up to its revision.
 */

import type { Caller, KeyRange } from '@quorate/auth';
import type { Timer } from '@quorate/base';
import { type Clock, type Histogram, type Key, keyToBytes, type Meter, type Random } from '@quorate/base';
import { sendLoopBuckets, type WatchBatch, type Watcher, type WatchHub, type WatchSink } from '@quorate/mvcc';
import {
  encodeWatchResponse,
  formatRpcError,
  KvError,
  kvErrors,
  Status,
  type StoreIdentity,
  type WatchCreateRequest,
  WatchCreateRequestFilterType,
  type WatchParts,
  type WatchRequest,
  type WatchResponse,
  watchCancelReasons,
} from '@quorate/proto';
import type { BidiHandler, ClientStream, ServerCall, ServerStream } from '@quorate/rpc';
import { type Access, OwnMetadata } from '../auth/access.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import { ClientCounts, type ClientLoad } from '../problems/busy-clients.ts';
import { EventBatcher } from './event-batcher.ts';
import { HeldEvents, HeldResponses } from './held-responses.ts';

export interface WatchServerOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly meter: Meter;
  readonly headers: HeaderSource;
  readonly hub: WatchHub;
  readonly access: Access;
  readonly live: { readonly storeIdentity: StoreIdentity | undefined };
  /**
   * `--max-request-bytes`. For watches that request fragments, responses are split at this size
   * plus etcd's gRPC overhead allowance.
   */
  readonly maxRequestBytes: number;
  /** `--watch-progress-notify-interval` in milliseconds. */
  readonly progressIntervalMs: number;
}

/** The allowance that etcd adds to the maximum request size for gRPC overhead. */
const grpcOverheadBytes = 512 * 1024;

/** Watch ID of responses that apply to the whole stream or to no watch. */
const noWatch = -1n;

const reasons = {
  ...watchCancelReasons,
  compacted: kvErrors.compacted.message,
  oversized:
    "quorate: the events of one revision do not fit in the member's memory limit; change fewer keys per request, or watch without previous values",
} as const;

const firstKey = Buffer.from([0]);

/** Formats the cancel reason of a watch as etcd does, as the full gRPC error text. */
function reasonOf({ status, message }: KvError): string {
  return formatRpcError(status, message);
}

const plain: Omit<WatchParts, 'revision' | 'watchId'> = {
  created: false,
  canceled: false,
  compactRevision: 0,
  cancelReason: '',
  fragment: false,
  events: [],
};

type Parts = Partial<WatchParts> & Pick<WatchParts, 'revision' | 'watchId'>;

/** Send latency of responses other than events, which the hub times itself. */
class SendTimes {
  /** Control responses, such as created and canceled. */
  readonly control: Histogram;
  /** One round of progress notifications for all watches of a stream. */
  readonly progress: Histogram;

  constructor(meter: Meter) {
    const histogram = (name: string, help: string): Histogram => meter.histogram({ name, help }, sendLoopBuckets);
    this.control = histogram(
      'etcd_debugging_server_watch_send_loop_control_stream_duration_seconds',
      'Time spent sending a control response on a watch stream, in seconds.',
    );
    this.progress = histogram(
      'etcd_debugging_server_watch_send_loop_progress_duration_seconds',
      'Time spent sending progress notifications to the idle watches of a stream, in seconds.',
    );
  }
}

/** Serves the clients' watch streams. */
export class WatchServer {
  readonly #options: WatchServerOptions;
  readonly #times: SendTimes;
  readonly #sessions = new Set<WatchSession>();
  readonly #encoder: BatchEncoder;
  readonly #heldEvents = new HeldEvents();

  constructor(options: WatchServerOptions) {
    this.#options = options;
    this.#times = new SendTimes(options.meter);
    this.#encoder = new BatchEncoder(options.headers);
  }

  /** Serves one stream. */
  readonly watch: BidiHandler<WatchRequest, WatchResponse> = (requests, call, stream) => {
    const onClose = (): void => void this.#sessions.delete(session);
    const session = new WatchSession(this.#options, this.#encoder, {
      requests,
      call,
      stream,
      onClose,
      times: this.#times,
      heldEvents: this.#heldEvents,
    });
    this.#sessions.add(session);
  };

  /** The number of watches, and the client host that has the most. */
  get load(): ClientLoad {
    const { hub } = this.#options;
    const sessions = this.#sessions;
    return {
      get count() {
        return hub.watcherCount;
      },
      get busiest() {
        const counts = new ClientCounts();
        for (const { client, count } of sessions) counts.add(client, count);
        return counts.busiest;
      },
    };
  }

  /** Fails all streams so that their clients fail over to another member. */
  stop(): void {
    for (const session of [...this.#sessions]) session.fail(new KvError('stopped'));
  }

  /** Cancels the watches whose users have lost read permission on their keys. */
  cancelForbidden(): void {
    for (const session of this.#sessions) session.cancelForbidden();
  }
}

/** The gRPC stream of a session, and its links to the server. */
interface Ends {
  readonly requests: ClientStream<WatchRequest>;
  readonly call: ServerCall;
  readonly stream: ServerStream<WatchResponse>;
  /** Called once when the session closes. */
  readonly onClose: () => void;
  readonly times: SendTimes;
  readonly heldEvents: HeldEvents;
}

/** Options of a watch that the hub does not need. */
interface WatchSettings {
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  readonly caller: Caller;
  /** The range end as the client requested it. */
  readonly end: Key;
}

class WatchSession implements WatchSink {
  readonly #options: WatchServerOptions;
  readonly #batcher: EventBatcher;
  readonly #ends: Ends;
  readonly #watches: ReturnType<WatchHub['open']>;
  readonly #settings = new Map<Watcher, WatchSettings>();
  readonly #ticker: ProgressTicker;
  readonly #encoder: BatchEncoder;
  /** Undefined without a byte budget. */
  readonly #held: HeldResponses | undefined;
  /** Whether the stream has not drained since it was last full. */
  #isFull = false;
  #isClosed = false;

  constructor(options: WatchServerOptions, encoder: BatchEncoder, ends: Ends) {
    const { requests, call, stream } = ends;
    const { clock, random, progressIntervalMs } = options;
    this.#options = options;
    this.#batcher = new EventBatcher(clock, (watchId, batch) => this.#sendEvents(watchId, batch));
    this.#encoder = encoder;
    this.#held =
      call.memory &&
      new HeldResponses(call.memory, ends.heldEvents, {
        send: (response) => this.#sent(response),
        released: () => this.#resume(),
        fail: (error) => this.#abort(error),
      });
    this.#ends = ends;
    this.#watches = options.hub.open(this);
    this.#ticker = new ProgressTicker({ clock, random, intervalMs: progressIntervalMs, tick: () => this.#tick() });
    requests.onMessage((request) => this.#receive(request));
    // As in etcd, a client that half-closes the stream keeps receiving events, so there is no onEnd
    // handler.
    call.onCancel(() => this.#close());
    stream.onDrain(() => {
      this.#isFull = false;
      this.#resume();
    });
    // Clients wait for the headers before they consider the stream open.
    stream.sendHeaders();
  }

  get client(): string {
    return this.#ends.call.peer;
  }

  /** Number of watches on this stream. */
  get count(): number {
    return this.#settings.size;
  }

  /** Ends the stream with an error. */
  fail(error: unknown): void {
    if (this.#isClosed) return;
    this.#batcher.flush();
    this.#abort(error);
  }

  #abort(error: unknown): void {
    if (this.#isClosed) return;
    this.#close();
    this.#ends.stream.fail(error);
  }

  cancelForbidden(): void {
    // The embedding application keeps full access, even to watches that predate authentication.
    if (this.#ends.call.metadata instanceof OwnMetadata) return;
    const { access } = this.#options;
    for (const [watcher, { caller, end }] of this.#settings) {
      const denial = access.stillMayRead(caller, { key: keyToBytes(watcher.key), rangeEnd: keyToBytes(end) });
      if (denial !== undefined) this.#end(watcher, reasonOf(new KvError(denial)));
    }
  }

  events(watcher: Watcher, batch: WatchBatch): boolean {
    const settings = this.#settings.get(watcher);
    if (settings?.fragment !== true) return this.#batcher.add(watcher, batch);
    const pieces = splitEvents(batch.events, this.#options.maxRequestBytes + grpcOverheadBytes);
    let takesMore = true;
    pieces.forEach((events, i) => {
      const fragment = i < pieces.length - 1;
      takesMore = this.#send({ watchId: watcher.id, revision: batch.revision, events, fragment });
    });
    return takesMore;
  }

  compacted(watcher: Watcher, compactRevision: number): void {
    this.#settings.delete(watcher);
    // Like etcd, send only the compact revision: no header revision and no cancel reason.
    this.#sendControl({ watchId: watcher.id, revision: 0, canceled: true, compactRevision });
  }

  /** Reports the revision as compacted, which makes all etcd clients read the state again. */
  oversized(watcher: Watcher, revision: number): void {
    this.#settings.delete(watcher);
    const cancelReason = reasons.oversized;
    this.#sendControl({
      watchId: watcher.id,
      revision: 0,
      canceled: true,
      compactRevision: revision + 1,
      cancelReason,
    });
  }

  progress(revision: number): void {
    this.#sendControl({ watchId: noWatch, revision });
  }

  #receive(request: WatchRequest): void {
    if (this.#isClosed) return;
    const { createRequest, cancelRequest, progressRequest } = request;
    if (createRequest !== undefined) this.#create(createRequest);
    else if (cancelRequest !== undefined) this.#cancel(cancelRequest.watchId);
    else if (progressRequest !== undefined) this.#watches.requestProgress();
  }

  /**
   * Creates a watch. A recent permission grant may not be applied locally yet, so the member
   * catches up before it rejects the request, and later requests on the stream wait.
   */
  #create(request: WatchCreateRequest): void {
    const { call, requests } = this.#ends;
    if (request.startRevision < 0) {
      // etcd checks this before permissions.
      this.#rejectWith(reasons.compacted);
      return;
    }
    // The empty key cannot be written, so etcd treats it as the smallest valid key.
    const range = request.key.length === 0 ? { key: firstKey, rangeEnd: request.rangeEnd } : request;
    let isDecided = false;
    let isHeld = false;
    const decide = (step: () => void): void => {
      isDecided = true;
      if (this.#isClosed) return;
      step();
      if (isHeld && !this.#watches.blocked) requests.resume();
    };
    const fail = (error: unknown): void => decide(() => this.#reject(error));
    this.#options.access.admit(call, 'range', range, { fail }, (caller) => {
      decide(() => this.#watch(request, range, caller));
    });
    if (isDecided) return;
    isHeld = true;
    requests.pause();
  }

  #reject(error: unknown): void {
    if (!(error instanceof KvError) || error.status === Status.UNAVAILABLE) {
      this.fail(error);
      return;
    }
    this.#rejectWith(reasonOf(error));
  }

  #rejectWith(cancelReason: string): void {
    const { revision } = this.#watches;
    this.#sendControl({ watchId: noWatch, revision, created: true, canceled: true, cancelReason });
  }

  #watch(request: WatchCreateRequest, range: KeyRange, caller: Caller): void {
    const { revision } = this.#watches;
    const { filters, prevKv, fragment, progressNotify, startRevision, watchId } = request;
    const end = range.rangeEnd.toString('latin1');
    const outcome = this.#watches.watch({
      id: watchId,
      key: range.key.toString('latin1'),
      end,
      startRevision,
      noPut: filters.includes(WatchCreateRequestFilterType.NOPUT),
      noDelete: filters.includes(WatchCreateRequestFilterType.NODELETE),
      prevKv,
    });
    if (typeof outcome === 'string') {
      this.#rejectWith(reasons[outcome]);
      return;
    }
    this.#settings.set(outcome, { fragment, progressNotify, caller, end });
    if (progressNotify) this.#ticker.start();
    const storeIdentity = request.wantsIdentity === true ? this.#options.live.storeIdentity : undefined;
    this.#sendControl({ watchId: outcome.id, revision, created: true, storeIdentity });
  }

  /** Cancels a watch. An unknown ID gets no response. */
  #cancel(id: bigint): void {
    const watcher = this.#watches.find(id);
    if (watcher !== undefined) this.#end(watcher, '');
  }

  #end(watcher: Watcher, cancelReason: string): void {
    const { revision } = this.#watches;
    this.#settings.delete(watcher);
    // Send this before removing the watcher, which may release a pending progress response.
    this.#sendControl({ watchId: watcher.id, revision, canceled: true, cancelReason });
    this.#watches.remove(watcher);
  }

  /** Sends progress notifications to the idle watches that requested them. */
  #tick(): void {
    const { clock } = this.#options;
    const startedMs = clock.nowMs();
    const { revision, blocked } = this.#watches;
    for (const [watcher, { progressNotify }] of this.#settings) {
      if (!progressNotify) continue;
      const isIdle = !watcher.receivedEvents;
      watcher.receivedEvents = false;
      if (isIdle && !blocked && watcher.isCurrent(revision)) this.#send({ watchId: watcher.id, revision });
    }
    this.#ends.times.progress.observe((clock.nowMs() - startedMs) / 1000);
  }

  /** Sends a control response and records its latency. */
  #sendControl(parts: Parts): void {
    const { clock } = this.#options;
    const startedMs = clock.nowMs();
    this.#send(parts);
    this.#ends.times.control.observe((clock.nowMs() - startedMs) / 1000);
  }

  #send(parts: Parts): boolean {
    this.#batcher.flush();
    const response = { ...plain, headerPrefix: this.#options.headers.prefix(), ...parts };
    if (this.#held?.tryReserve(response.events) !== false) return this.#sent(encodeWatchResponse(response));
    return this.#hold(response.events, () => encodeWatchResponse(response));
  }

  #sendEvents(watchId: bigint, batch: WatchBatch): boolean {
    if (this.#held?.tryReserve(batch.events) !== false) return this.#sent(this.#encoder.encode(watchId, batch));
    return this.#hold(batch.events, this.#encoder.encode.bind(this.#encoder, watchId, batch));
  }

  #hold(events: readonly Buffer[], encode: () => Buffer): false {
    if (this.#isClosed) return false;
    this.#pause();
    this.#held!.hold(events, encode);
    return false;
  }

  #pause(): void {
    this.#watches.block();
    this.#ends.requests.pause();
  }

  #resume(): void {
    if (this.#isClosed || this.#isFull || this.#held?.isEmpty === false) return;
    this.#ends.requests.resume();
    this.#watches.resume();
  }

  /** Sends a response. If the stream is full, also pauses requests, since each needs a response. */
  #sent(bytes: Buffer): boolean {
    if (this.#isClosed) return false;
    const takesMore = this.#ends.stream.sendEncoded(bytes);
    if (!takesMore) {
      this.#isFull = true;
      this.#pause();
    }
    return takesMore;
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#ticker.stop();
    this.#batcher.discard();
    this.#held?.discard();
    this.#watches.close();
    this.#settings.clear();
    this.#ends.onClose();
  }
}

/**
 * Encodes watch responses and caches the last one. Thousands of clients that watch the same key on
 * separate streams receive identical bytes, which are then encoded only once.
 */
class BatchEncoder {
  readonly #headers: HeaderSource;
  #events: readonly Buffer[] | undefined;
  #watchId = 0n;
  #revision = 0;
  #prefix: unknown;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(headers: HeaderSource) {
    this.#headers = headers;
  }

  encode(watchId: bigint, { revision, events }: WatchBatch): Buffer {
    const headerPrefix = this.#headers.prefix();
    const isSame = events === this.#events && watchId === this.#watchId && revision === this.#revision;
    if (!isSame || headerPrefix !== this.#prefix) {
      this.#events = events;
      this.#watchId = watchId;
      this.#revision = revision;
      this.#prefix = headerPrefix;
      this.#bytes = encodeWatchResponse({ ...plain, headerPrefix, revision, watchId, events });
    }
    return this.#bytes;
  }
}

/** Maximum size of the protobuf tag and length that precede an event. */
const framingBytesMax = 6;

/**
 * Splits `events` into fragments smaller than `sizeBytesMax`. A single larger event gets its own
 * fragment. A revision may span fragments and is complete only with the last one.
 */
function splitEvents(events: readonly Buffer[], sizeBytesMax: number): (readonly Buffer[])[] {
  const pieces: (readonly Buffer[])[] = [];
  let first = 0;
  let sizeBytes = 0;
  for (const [i, event] of events.entries()) {
    const bytes = event.length + framingBytesMax;
    if (i > first && sizeBytes + bytes >= sizeBytesMax) {
      pieces.push(events.slice(first, i));
      first = i;
      sizeBytes = 0;
    }
    sizeBytes += bytes;
  }
  pieces.push(first === 0 ? events : events.slice(first));
  return pieces;
}

interface ProgressTickerOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly intervalMs: number;
  readonly tick: () => void;
}

/** Up to 10% jitter spreads out the notifications of clients that reconnected together. */
const jitterDivisor = 10;

class ProgressTicker {
  readonly #options: ProgressTickerOptions;
  #timer: Timer | undefined;

  constructor(options: ProgressTickerOptions) {
    this.#options = options;
  }

  /** Starts the ticker unless it is already running. */
  start(): void {
    if (this.#timer !== undefined) return;
    const { clock, random, intervalMs, tick } = this.#options;
    const jitterMs = random.below(Math.max(1, Math.floor(intervalMs / jitterDivisor)));
    this.#timer = clock.after(intervalMs + jitterMs, () => {
      this.#timer = undefined;
      this.start();
      tick();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
