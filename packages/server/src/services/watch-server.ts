/**
 * The Watch service: turns requests into watches and events into responses; which events:
 * `mvcc/src/watch/watch-hub.ts`. Responses leave in the order in which things happened: "created"
 * before the first event of a watch, events in order of revisions, a progress response behind all
 * events up to its revision.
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
  type WatchCreateRequest,
  WatchCreateRequestFilterType,
  type WatchParts,
  type WatchRequest,
  type WatchResponse,
  watchCancelReasons,
} from '@quorate/proto';
import type { BidiHandler, ClientStream, ServerCall, ServerStream } from '@quorate/rpc';
import type { Access } from '../auth/access.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import { ClientCounts, type ClientLoad } from '../problems/busy-clients.ts';

export interface WatchServerOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly meter: Meter;
  readonly headers: HeaderSource;
  readonly hub: WatchHub;
  readonly access: Access;
  /**
   * `--max-request-bytes`; with what etcd adds to it, the size at which responses are split for
   * those who asked.
   */
  readonly maxRequestBytes: number;
  /** `--watch-progress-notify-interval` in milliseconds. */
  readonly progressIntervalMs: number;
}

/** Allowance of etcd's server for a gRPC message beyond the largest request. */
const grpcOverheadBytes = 512 * 1024;

/** Addresses the whole stream, or no watch at all. */
const noWatch = -1n;

const reasons = {
  ...watchCancelReasons,
  compacted: kvErrors.compacted.message,
} as const;

const firstKey = Buffer.from([0]);

/** Why a watch is refused or ended, as etcd puts it: the text of the whole error. */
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

/** How long it took to send what is no event; the hub times events. */
class AnswerTimes {
  /** Answers to requests. */
  readonly control: Histogram;
  /** Notifications of progress, for all watches of a stream. */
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

/** Watch streams of clients. */
export class WatchServer {
  readonly #options: WatchServerOptions;
  readonly #times: AnswerTimes;
  readonly #sessions = new Set<WatchSession>();
  readonly #encoder: BatchEncoder;

  constructor(options: WatchServerOptions) {
    this.#options = options;
    this.#times = new AnswerTimes(options.meter);
    this.#encoder = new BatchEncoder(options.headers);
  }

  /** Serves one stream. */
  readonly watch: BidiHandler<WatchRequest, WatchResponse> = (requests, call, stream) => {
    const over = (): void => void this.#sessions.delete(session);
    const session = new WatchSession(this.#options, this.#encoder, {
      requests,
      call,
      stream,
      over,
      times: this.#times,
    });
    this.#sessions.add(session);
  };

  /** Watches, and the machine with most of them. */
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

  /** Ends all streams, so that their clients go on elsewhere. */
  stop(): void {
    for (const session of [...this.#sessions]) session.fail(new KvError('stopped'));
  }

  /** Ends the watches whose users have lost the permission to read their keys. */
  endForbidden(): void {
    for (const session of this.#sessions) session.endForbidden();
  }
}

/** The ends of one stream. */
interface Ends {
  readonly requests: ClientStream<WatchRequest>;
  readonly call: ServerCall;
  readonly stream: ServerStream<WatchResponse>;
  /** Called once, when the session is over. */
  readonly over: () => void;
  readonly times: AnswerTimes;
}

/** Options of a watch that the hub does not need. */
interface WatchSettings {
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  readonly caller: Caller;
  /** As it was asked for. */
  readonly end: Key;
}

class WatchSession implements WatchSink {
  readonly #options: WatchServerOptions;
  readonly #encoder: BatchEncoder;
  readonly #ends: Ends;
  readonly #watches: ReturnType<WatchHub['open']>;
  readonly #settings = new Map<Watcher, WatchSettings>();
  readonly #ticker: ProgressTicker;
  #over = false;

  constructor(options: WatchServerOptions, encoder: BatchEncoder, ends: Ends) {
    const { requests, call, stream } = ends;
    const { clock, random, progressIntervalMs } = options;
    this.#options = options;
    this.#encoder = encoder;
    this.#ends = ends;
    this.#watches = options.hub.open(this);
    this.#ticker = new ProgressTicker({ clock, random, intervalMs: progressIntervalMs, tick: () => this.#tick() });
    requests.onMessage((request) => this.#receive(request));
    // A client that closes its side goes on to be given events, as etcd does it: nothing is to be
    // done on onEnd.
    call.onCancel(() => this.#close());
    stream.onDrain(() => {
      if (this.#over) return;
      requests.resume();
      this.#watches.resume();
    });
    // Clients wait for the headers before they take the stream for open.
    stream.sendHeaders();
  }

  get client(): string {
    return this.#ends.call.peer;
  }

  /** How many watches it has. */
  get count(): number {
    return this.#settings.size;
  }

  /** Ends the stream with an error. */
  fail(error: unknown): void {
    if (this.#over) return;
    this.#close();
    this.#ends.stream.fail(error);
  }

  endForbidden(): void {
    const { access } = this.#options;
    for (const [watcher, { caller, end }] of this.#settings) {
      const refusal = access.stillMayRead(caller, { key: keyToBytes(watcher.key), rangeEnd: keyToBytes(end) });
      if (refusal !== undefined) this.#end(watcher, reasonOf(new KvError(refusal)));
    }
  }

  events(watcher: Watcher, batch: WatchBatch): boolean {
    const settings = this.#settings.get(watcher);
    if (settings?.fragment !== true) return this.#sent(this.#encoder.encode(watcher.id, batch));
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
    // etcd leaves the revision out here, and gives no reason but the compact revision.
    this.#answer({ watchId: watcher.id, revision: 0, canceled: true, compactRevision });
  }

  progress(revision: number): void {
    this.#answer({ watchId: noWatch, revision });
  }

  #receive(request: WatchRequest): void {
    if (this.#over) return;
    const { createRequest, cancelRequest, progressRequest } = request;
    if (createRequest !== undefined) this.#create(createRequest);
    else if (cancelRequest !== undefined) this.#cancel(cancelRequest.watchId);
    else if (progressRequest !== undefined) this.#watches.requestProgress();
  }

  /**
   * A right that was just given may not be known here yet: then this member catches up before it
   * refuses, and the requests behind wait.
   */
  #create(request: WatchCreateRequest): void {
    const { call, requests } = this.#ends;
    if (request.startRevision < 0) {
      // Whoever asks: etcd looks at this before permissions.
      this.#refuseFor(reasons.compacted);
      return;
    }
    // The empty key cannot be written; etcd takes it for the first one that can.
    const range = request.key.length === 0 ? { key: firstKey, rangeEnd: request.rangeEnd } : request;
    let isDecided = false;
    let isHeld = false;
    const decide = (step: () => void): void => {
      isDecided = true;
      if (this.#over) return;
      step();
      if (isHeld && !this.#watches.blocked) requests.resume();
    };
    const fail = (error: unknown): void => decide(() => this.#refuse(error));
    this.#options.access.admit(call, 'range', range, { fail }, (caller) => {
      decide(() => this.#watch(request, range, caller));
    });
    if (isDecided) return;
    isHeld = true;
    requests.pause();
  }

  #refuse(error: unknown): void {
    if (!(error instanceof KvError) || error.status === Status.UNAVAILABLE) {
      this.fail(error);
      return;
    }
    this.#refuseFor(reasonOf(error));
  }

  #refuseFor(cancelReason: string): void {
    const { revision } = this.#watches;
    this.#answer({ watchId: noWatch, revision, created: true, canceled: true, cancelReason });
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
      this.#refuseFor(reasons[outcome]);
      return;
    }
    this.#settings.set(outcome, { fragment, progressNotify, caller, end });
    if (progressNotify) this.#ticker.start();
    this.#answer({ watchId: outcome.id, revision, created: true });
  }

  /** An id that is not there gets no answer. */
  #cancel(id: bigint): void {
    const watcher = this.#watches.find(id);
    if (watcher !== undefined) this.#end(watcher, '');
  }

  #end(watcher: Watcher, cancelReason: string): void {
    const { revision } = this.#watches;
    this.#settings.delete(watcher);
    // Before any answer to a request for progress that only this watch held up.
    this.#answer({ watchId: watcher.id, revision, canceled: true, cancelReason });
    this.#watches.remove(watcher);
  }

  /** Sends progress to idle watches that asked for it. */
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

  /** Sends what is no event. */
  #answer(parts: Parts): void {
    const { clock } = this.#options;
    const startedMs = clock.nowMs();
    this.#send(parts);
    this.#ends.times.control.observe((clock.nowMs() - startedMs) / 1000);
  }

  #send(parts: Parts): boolean {
    return this.#sent(encodeWatchResponse({ ...plain, headerPrefix: this.#options.headers.prefix(), ...parts }));
  }

  /** A stream that is full takes no requests either, since each is good for an answer. */
  #sent(bytes: Buffer): boolean {
    if (this.#over) return false;
    const takesMore = this.#ends.stream.sendEncoded(bytes);
    if (!takesMore) {
      this.#watches.block();
      this.#ends.requests.pause();
    }
    return takesMore;
  }

  #close(): void {
    if (this.#over) return;
    this.#over = true;
    this.#ticker.stop();
    this.#watches.close();
    this.#settings.clear();
    this.#ends.over();
  }
}

/**
 * Encodes what watchers are given. Thousands of clients that watch the same key, each on a stream
 * of its own, are given the very same response: it is encoded once.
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

/** Tag and length before an event, at most. */
const framingBytesMax = 6;

/**
 * `events` in pieces that stay below `sizeBytesMax`, but for those of a single event. One piece
 * when everything fits. Pieces may split a revision: only the last one completes it.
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

/**
 * Intervals differ by up to a tenth, so that the streams of many reconnected clients drift apart.
 */
const jitterDivisor = 10;

class ProgressTicker {
  readonly #options: ProgressTickerOptions;
  #timer: Timer | undefined;

  constructor(options: ProgressTickerOptions) {
    this.#options = options;
  }

  /** Ticks from now on; fine when it does already. */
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
