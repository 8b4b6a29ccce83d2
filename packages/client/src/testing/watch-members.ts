/**
 * Fake members that serve watches from a shared history, as etcd does. Tests control the fragment
 * size, the lag of each member, and when streams break.
 */
import {
  Event,
  EventEventType,
  KeyValue,
  ResponseHeader,
  Status,
  type StoreIdentity,
  type WatchCreateRequest,
  WatchRequest,
  WatchResponse,
} from '@quorate/proto';
import type { FakeNetwork, FakeStream } from './fake-network.ts';

interface ServedWatch {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  /** The next revision to send. */
  next: number;
}

interface Served {
  readonly stream: FakeStream;
  readonly watches: Map<bigint, ServedWatch>;
  /** The ids of compacted watches that the client has yet to cancel. */
  readonly compacted: Set<bigint>;
  nextId: bigint;
  /** Whether the stream is broken, and its client has not noticed yet. */
  isSevered: boolean;
}

export class WatchMembers {
  /** Every create request, in order. */
  readonly creates: { readonly endpoint: string; readonly request: WatchCreateRequest }[] = [];
  /** Returns the maximum number of events in the next fragment. */
  fragmentEvents: () => number = () => Number.POSITIVE_INFINITY;
  /** Called before each response with events. Returning true breaks the stream instead. */
  breaks: () => boolean = () => false;
  /** If set, all watches are rejected with this reason. */
  denial: string | undefined;
  /** Lagging members, with the revision at which each has stopped. */
  readonly stalled: Map<string, number> = new Map();
  /** While true, watches get no events, although their streams respond to create and cancel requests. */
  holdsEvents = false;
  /**
   * Behaves like etcd before 3.4.34 and 3.5.16, which accepts a watch at the compacted revision but
   * omits the deletes of that revision.
   */
  losesCompactedDeletes = false;
  /** Behaves like etcd 3.4.23, which responds to every progress request immediately, even ahead of events. */
  sendsEarlyProgress = false;
  /** Behaves like etcd's gRPC proxy, which does not support progress requests. */
  ignoresProgress = false;
  /** Behaves like etcd, which keeps a compacted watch until it is canceled, and sends no progress until then. */
  keepsCompactedWatches = false;
  /**
   * Behaves like etcd's gRPC proxy, which confirms some watches ahead of earlier ones. Returns a
   * promise to delay the create response, and the watch's events, until it resolves.
   */
  delaysCreate: (request: WatchCreateRequest) => Promise<void> | undefined = () => undefined;
  compactRevision = 0;
  clusterId = 1n;
  /** Sent in create responses. etcd sends none. */
  storeIdentity: StoreIdentity | undefined;
  readonly #history = new Map<number, readonly Event[]>();
  readonly #served = new Set<Served>();
  #revision = 1;

  constructor(network: FakeNetwork) {
    network.serveStream = (stream) => this.serve(stream);
  }

  get revision(): number {
    return this.#revision;
  }

  get streams(): readonly FakeStream[] {
    return [...this.#served].map(({ stream }) => stream);
  }

  /** Number of watches registered on the members. */
  get watchCount(): number {
    return [...this.#served].reduce((sum, { watches }) => sum + watches.size, 0);
  }

  /** Commits one revision. A change of the form `-key` is a delete. */
  commit(...changes: readonly string[]): number {
    const events = changes.map((change) => {
      const isDelete = change.startsWith('-');
      const key = Buffer.from(isDelete ? change.slice(1) : change);
      const modRevision = this.#revision + 1;
      const value = isDelete ? Buffer.alloc(0) : Buffer.from(`v${modRevision}`);
      const kv = KeyValue.create({ key, value, modRevision });
      return Event.create({ type: isDelete ? EventEventType.DELETE : EventEventType.PUT, kv });
    });
    return this.commitEvents(events);
  }

  /** Commits the given events as one revision. */
  commitEvents(events: readonly Event[]): number {
    this.#revision += 1;
    this.#history.set(this.#revision, events);
    this.deliver();
    return this.#revision;
  }

  eventsAt(revision: number): readonly Event[] {
    return this.#history.get(revision) ?? [];
  }

  /** Sends every watch its outstanding events. */
  deliver(): void {
    for (const served of [...this.#served]) {
      for (const watch of served.watches.values()) this.#give(served, watch);
    }
  }

  /** Makes the members resend all events from `revision` on. */
  rewind(revision: number): void {
    for (const { watches } of this.#served) for (const watch of watches.values()) watch.next = revision;
  }

  /** Breaks all streams, or only those of one member. */
  cut(endpoint?: string, details?: string): void {
    for (const served of [...this.#served]) {
      if (endpoint === undefined || served.stream.endpoint === endpoint) this.#fail(served, details);
    }
  }

  /** Breaks all streams silently. A client notices on its next request, or at {@link failSevered}. */
  sever(): void {
    for (const served of this.#served) served.isSevered = true;
  }

  failSevered(): void {
    for (const served of [...this.#served]) if (served.isSevered) this.#fail(served);
  }

  /** Discards the revisions after `revision`, and severs all streams. */
  rollBack(revision: number): void {
    for (; this.#revision > revision; this.#revision -= 1) this.#history.delete(this.#revision);
    this.compactRevision = Math.min(this.compactRevision, revision);
    this.sever();
  }

  /** Resets the store, as if its data had been deleted. */
  wipe(): void {
    this.rollBack(1);
    this.compactRevision = 0;
    this.cut();
  }

  /** Sends every watch a progress notification. */
  notifyProgress(): void {
    for (const { stream, watches } of this.#served) {
      const header = this.#header(stream);
      for (const { id } of watches.values()) send(stream, { header, watchId: id });
    }
  }

  #fail(served: Served, details = 'Connection dropped'): void {
    this.#served.delete(served);
    served.stream.fail(Status.UNAVAILABLE, details);
  }

  #header({ endpoint }: FakeStream): ResponseHeader {
    return ResponseHeader.create({ clusterId: this.clusterId, revision: this.#revisionOf(endpoint) });
  }

  #revisionOf(endpoint: string): number {
    return Math.min(this.stalled.get(endpoint) ?? this.#revision, this.#revision);
  }

  /** Serves one Watch stream. */
  serve(stream: FakeStream): void {
    const served: Served = { stream, watches: new Map(), compacted: new Set(), nextId: 0n, isSevered: false };
    this.#served.add(served);
    stream.onCancel = () => this.#served.delete(served);
    stream.onRequest = (bytes) => {
      if (served.isSevered) {
        this.#fail(served);
        return;
      }
      const { createRequest, cancelRequest, progressRequest } = WatchRequest.decode(bytes);
      const header = this.#header(stream);
      if (createRequest !== undefined) this.#create(served, createRequest);
      if (progressRequest !== undefined && this.#sendsProgress(served)) send(stream, { header, watchId: -1n });
      if (cancelRequest !== undefined) served.compacted.delete(cancelRequest.watchId);
      if (cancelRequest !== undefined && served.watches.delete(cancelRequest.watchId)) {
        send(stream, { header, watchId: cancelRequest.watchId, canceled: true });
      }
    };
  }

  #sendsProgress({ watches, compacted }: Served): boolean {
    if (this.sendsEarlyProgress) return true;
    return watches.size > 0 && compacted.size === 0 && !this.holdsEvents && !this.ignoresProgress;
  }

  #create(served: Served, request: WatchCreateRequest): void {
    const { stream } = served;
    const header = this.#header(stream);
    this.creates.push({ endpoint: stream.endpoint, request });
    if (this.denial !== undefined) {
      send(stream, { header, watchId: -1n, created: true, canceled: true, cancelReason: this.denial });
      return;
    }
    const id = served.nextId;
    served.nextId += 1n;
    const next = request.startRevision === 0 ? header.revision + 1 : request.startRevision;
    const watch: ServedWatch = { id, request, next };
    const accept = (): void => {
      served.watches.set(id, watch);
      send(stream, { header, watchId: id, created: true, storeIdentity: this.storeIdentity });
      if (next <= this.compactRevision && !this.losesCompactedDeletes) this.#cancelCompacted(served, watch);
      else this.#give(served, watch);
    };
    const delay = this.delaysCreate(request);
    if (delay === undefined) accept();
    else void delay.then(accept);
  }

  #cancelCompacted({ stream, watches, compacted }: Served, { id }: ServedWatch): void {
    watches.delete(id);
    if (this.keepsCompactedWatches) compacted.add(id);
    send(stream, { watchId: id, canceled: true, compactRevision: this.compactRevision });
  }

  #give(served: Served, watch: ServedWatch): void {
    if (served.isSevered || this.holdsEvents) return;
    if (watch.next < this.compactRevision) {
      this.#cancelCompacted(served, watch);
      return;
    }
    const { stream } = served;
    const header = this.#header(stream);
    const events: Event[] = [];
    for (; watch.next <= header.revision; watch.next += 1) {
      const losesDeletes = this.losesCompactedDeletes && watch.next === this.compactRevision;
      const kept = this.eventsAt(watch.next).filter(({ type }) => !losesDeletes || type !== EventEventType.DELETE);
      for (const event of kept) {
        if (matches(watch.request, event)) events.push(watch.request.prevKv ? event : { ...event, prevKv: undefined });
      }
    }
    for (let at = 0; at < events.length; ) {
      if (!this.#served.has(served)) return;
      if (this.breaks()) {
        this.cut(stream.endpoint);
        return;
      }
      const count = watch.request.fragment ? this.fragmentEvents() : events.length;
      const piece = events.slice(at, at + count);
      at += piece.length;
      send(stream, { header, watchId: watch.id, events: piece, fragment: at < events.length });
    }
  }
}

/** Returns true if the event's key is in the watched range. */
function matches({ key, rangeEnd }: Pick<WatchCreateRequest, 'key' | 'rangeEnd'>, event: Event): boolean {
  if (rangeEnd.length === 0) return event.kv!.key.equals(key);
  const isBelow = (rangeEnd.length === 1 && rangeEnd[0] === 0) || Buffer.compare(event.kv!.key, rangeEnd) < 0;
  return Buffer.compare(event.kv!.key, key) >= 0 && isBelow;
}

function send(stream: FakeStream, response: Partial<WatchResponse>): void {
  stream.send(WatchResponse.encode(WatchResponse.create(response)));
}
