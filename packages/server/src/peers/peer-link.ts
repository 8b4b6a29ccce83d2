/**
 * Sends Raft messages to one peer over a long-lived stream. A failed stream is reopened after a
 * backoff, at the peer's next URL if it has several. In-flight messages are lost, which Raft
 * tolerates. No Raft message is sent until the peer returns its hello, so that a different
 * incarnation with the same ID never receives messages meant for the previous one.
 */

import { firstVersion } from '@quorate/apply';
import type { Histogram, MemberId, Timer } from '@quorate/base';
import { type Backoff, backoffDelayMs, formatId } from '@quorate/base';
import {
  Batch,
  type Hello,
  InfoRequest,
  InfoResponse,
  type Message,
  PeerHashRequest,
  PeerHashResponse,
  PeerLeaseRequest,
  PeerLeaseResponse,
  PeerPromoteRequest,
  PeerPromoteResponse,
  SnapshotChunk,
  Status,
  services,
} from '@quorate/proto';
import type { RpcCall, RpcConnection, RpcStatus } from '@quorate/rpc';
import { OutgoingSnapshot } from './outgoing-snapshot.ts';
import type { PeerHandles } from './peer-metrics.ts';
import type { PeerOutage } from './peer-outage.ts';
import type { HashQuery, LeaseQuery, PeerRejection, PeerSender, SnapshotChunks } from './peer-transport.ts';
import { connectPeer, type PeerDependencies, parseRejection } from './peer-wire.ts';
import { SendQueue } from './send-queue.ts';

export interface PeerLinkOptions extends PeerDependencies {
  readonly peer: MemberId;
  /** The peer's URLs. Must not be empty. */
  readonly urls: readonly string[];
  readonly hello: () => Hello;
  readonly metrics: PeerHandles;
  readonly outage: PeerOutage;
  /** Returns this member's applied index. */
  readonly appliedIndex: () => number;
  /** Called when the peer accepts the stream. */
  readonly connected: () => void;
  readonly unreachable: () => void;
  /** Called when a previously connected peer refuses connections. */
  readonly gone: () => void;
  /** Returns the reason to reject the peer, or undefined to accept it. */
  readonly rejectionOf: (speaker: PeerSender) => PeerRejection | undefined;
  /** Called when the peer permanently rejects this member. */
  readonly refused: (rejection: PeerRejection) => void;
}

/** Queue size above which client requests are not forwarded to the peer. */
const forwardingBytesMax = 8 * 1024 * 1024;
const reconnectBackoff: Backoff = { initialMs: 50, maxMs: 1_000 };

type OpenStream = {
  readonly at: 'open';
  readonly call: RpcCall;
  /** When the peer accepted the stream. Messages are queued until then. */
  sinceMs: number | undefined;
  readonly waiting: SendQueue;
  /** Whether the stream applies backpressure. Messages are queued until it drains. */
  isFull: boolean;
};
type Stream = { readonly at: 'closed' } | { readonly at: 'waiting'; readonly timer: Timer } | OpenStream;

export class PeerLink {
  readonly #options: PeerLinkOptions;
  /** Created lazily, and again after it closes. */
  #connection: RpcConnection | undefined;
  #snapshot: OutgoingSnapshot | undefined;
  #urlAt = 0;
  #stream: Stream = { at: 'closed' };
  #retries = 0;
  /** Whether the peer has connected since it was last reported gone. */
  #wasConnected = false;
  #stopped = false;
  #incarnation = 0n;
  #version: string | undefined;
  #program: string | undefined;
  /** Why the peer's last hello was rejected, if it was. */
  #rejection: PeerRejection | undefined;

  constructor(options: PeerLinkOptions) {
    this.#options = options;
  }

  get urls(): readonly string[] {
    return this.#options.urls;
  }

  /** The incarnation in the peer's last hello, or 0n before the first. */
  get incarnation(): bigint {
    return this.#incarnation;
  }

  /** The etcd version in the peer's last hello, or undefined before the first. */
  get version(): string | undefined {
    return this.#version;
  }

  /**
   * The kvd version in the peer's last hello: empty for 0.1.0, undefined before the first hello.
   */
  get program(): string | undefined {
    return this.#program;
  }

  /** When the peer accepted the current stream, or undefined if it is disconnected. */
  get connectedSinceMs(): number | undefined {
    return this.#stream.at === 'open' ? this.#stream.sinceMs : undefined;
  }

  /** How far the peer's clock is ahead of the local clock, if known. */
  clockAheadMs: number | undefined;

  get roundTrip(): Histogram {
    return this.#options.metrics.roundTrip;
  }

  start(): void {
    this.#open();
  }

  /** Skips the reconnect backoff, because the peer just connected to this member. */
  called(): void {
    this.#retries = 0;
    if (this.#stream.at !== 'waiting') return;
    this.#stream.timer.cancel();
    this.#open();
  }

  /** Whether a request forwarded to the peer now would be sent promptly. */
  get takesRequests(): boolean {
    const stream = this.#stream;
    return stream.at === 'open' && stream.sinceMs !== undefined && stream.waiting.sizeBytes <= forwardingBytesMax;
  }

  /**
   * Queues messages. Drops them and reports the peer unreachable if there is no stream or the queue
   * is full.
   */
  send(messages: readonly Message[]): void {
    const stream = this.#stream;
    if (stream.at !== 'open') {
      this.#dropped(messages.length);
      return;
    }
    const droppedCount = stream.waiting.add(messages);
    if (droppedCount > 0) this.#dropped(droppedCount);
    this.#writeWaiting(stream);
  }

  /** Writes buffered messages now instead of at the end of the event loop turn. */
  flush(): void {
    this.#connection?.flush();
  }

  async forwardLease(query: LeaseQuery, timeoutMs: number): Promise<PeerLeaseResponse> {
    const request = PeerLeaseRequest.encode(PeerLeaseRequest.create({ ...query, hello: this.#options.hello() }));
    return PeerLeaseResponse.decode(await this.#connect().unary(methods.lease.path, request, timeoutMs));
  }

  async forwardPromote(id: MemberId, timeoutMs: number): Promise<PeerPromoteResponse> {
    const request = PeerPromoteRequest.encode(PeerPromoteRequest.create({ id, hello: this.#options.hello() }));
    return PeerPromoteResponse.decode(await this.#connect().unary(methods.promote.path, request, timeoutMs));
  }

  async fetchHash(query: HashQuery, timeoutMs: number): Promise<PeerHashResponse> {
    const request = PeerHashRequest.encode(PeerHashRequest.create({ ...query, hello: this.#options.hello() }));
    return PeerHashResponse.decode(await this.#connect().unary(methods.hash.path, request, timeoutMs));
  }

  /**
   * Fetches the peer's status and exports it as metrics. Resolves with the peer's wall clock time,
   * or 0 if its version does not report it. Rejects after `timeoutMs`.
   */
  async ping(timeoutMs: number): Promise<number> {
    const request = InfoRequest.encode(InfoRequest.create({ hello: this.#options.hello() }));
    const response = InfoResponse.decode(await this.#connect().unary(methods.info.path, request, timeoutMs));
    const { appliedIndex, storeInUseBytes, hello, unixMs } = response;
    const behind = Math.max(0, this.#options.appliedIndex() - appliedIndex);
    this.#options.metrics.reported({ behind, storeInUseBytes, version: hello?.program || firstVersion });
    return unixMs;
  }

  /**
   * Sends a snapshot. Rejects if the handshake has not verified the peer's identity, or if the peer
   * does not accept the snapshot.
   */
  async sendSnapshot(message: Message, chunks: SnapshotChunks): Promise<void> {
    if (this.connectedSinceMs === undefined) throw new Error(`not connected to ${formatId(this.#options.peer)}`);
    const snapshot = new OutgoingSnapshot(this.#newConnection(), this.#options.clock);
    this.#snapshot = snapshot;
    const first = SnapshotChunk.create({ hello: this.#options.hello(), message });
    await snapshot.send(first, chunks, (bytes) => this.#options.metrics.sentBytes.add(bytes));
  }

  stop(): void {
    this.#stopped = true;
    if (this.#stream.at === 'waiting') this.#stream.timer.cancel();
    if (this.connectedSinceMs !== undefined) this.#options.metrics.disconnected();
    this.#stream = { at: 'closed' };
    this.#snapshot?.cancel();
    this.#connection?.close();
  }

  #connect(): RpcConnection {
    if (this.#connection === undefined || this.#connection.isClosed) this.#connection = this.#newConnection();
    return this.#connection;
  }

  #newConnection(): RpcConnection {
    return connectPeer(this.#url, this.#options, this.#options.peer);
  }

  get #url(): string {
    return this.#options.urls[this.#urlAt]!;
  }

  #open(): void {
    if (this.#stopped) return;
    const connection = this.#tryConnect();
    if (connection === undefined) return;
    const call = connection.open(methods.raft.path, {
      // The peer's only message on this stream is its hello, which accepts the stream.
      onMessage: (bytes) => this.#accepted(stream, Batch.decode(bytes).hello),
      onEnd: (status) => this.#broken(stream, status),
      onDrain: () => {
        stream.isFull = false;
        this.#writeWaiting(stream);
      },
    });
    const stream: OpenStream = {
      at: 'open',
      call,
      sinceMs: undefined,
      waiting: new SendQueue(),
      isFull: false,
    };
    this.#stream = stream;
    this.#write(stream, { hello: this.#options.hello(), messages: [] });
  }

  /**
   * Treats a URL that cannot be dialed, such as https without certificates, as an unreachable peer.
   * This must not throw, because any client that may add members can choose such a URL.
   */
  #tryConnect(): RpcConnection | undefined {
    try {
      return this.#connect();
    } catch (error) {
      this.#options.outage.failed(this.#url, error instanceof Error ? error.message : String(error));
      this.#openLater();
      this.#useNextUrl();
      return undefined;
    }
  }

  #accepted(stream: OpenStream, hello: Hello | undefined): void {
    if (hello === undefined || this.#stream !== stream || stream.sinceMs !== undefined) return;
    const { logger, peer, clock, connected, rejectionOf, metrics, outage } = this.#options;
    this.#incarnation = hello.incarnation;
    this.#version = hello.version;
    this.#program = hello.program;
    const rejection = rejectionOf({ from: peer, incarnation: hello.incarnation, program: hello.program });
    const isNew = rejection !== this.#rejection;
    this.#rejection = rejection;
    if (rejection !== undefined) {
      // The link retries every second, so log only changes.
      if (isNew) logger.warn('refusing to communicate with a member', { peer: formatId(peer), reason: rejection });
      this.#retries = Number.POSITIVE_INFINITY;
      stream.call.cancel();
      return;
    }
    stream.sinceMs = clock.nowMs();
    metrics.connected();
    outage.over(this.#url);
    this.#retries = 0;
    this.#writeWaiting(stream);
    connected();
  }

  /** Writes queued messages until the stream is full. Resumes on drain, in a later turn. */
  #writeWaiting(stream: OpenStream): void {
    while (stream.sinceMs !== undefined && !stream.isFull && stream.waiting.count > 0) {
      this.#write(stream, { hello: undefined, messages: stream.waiting.takeBatch() });
    }
  }

  #write(stream: OpenStream, batch: Batch): void {
    const bytes = Batch.encode(batch);
    this.#options.metrics.sentBytes.add(bytes.length);
    stream.isFull = !stream.call.send(bytes);
  }

  #dropped(count: number): void {
    this.#options.metrics.sendFailures.add(count);
    this.#options.unreachable();
  }

  #broken(stream: OpenStream, status: RpcStatus): void {
    if (this.#stream !== stream || this.#stopped) return;
    const { clock, unreachable, gone, refused, metrics, outage } = this.#options;
    const wasConnected = stream.sinceMs !== undefined;
    if (wasConnected) metrics.disconnected();
    const reason = status.message === '' ? 'closed by peer' : status.message;
    if (wasConnected) outage.lost(this.#url, reason);
    else outage.failed(this.#url, reason);
    // Redial a long-lived peer immediately: a refused connection shows that its process died.
    const isSudden = stream.sinceMs !== undefined && clock.nowMs() - stream.sinceMs > reconnectBackoff.maxMs;
    if (isSudden) this.#stream = { at: 'waiting', timer: clock.after(0, () => this.#open()) };
    else this.#openLater();
    if (!wasConnected) this.#useNextUrl();
    if (stream.waiting.count > 0) metrics.sendFailures.add(stream.waiting.count);
    unreachable();
    const rejection = parseRejection(status);
    if (rejection !== undefined) refused(rejection);
    if (wasConnected) this.#wasConnected = true;
    if (!this.#wasConnected || !isRefused(status)) return;
    this.#wasConnected = false;
    gone();
  }

  #openLater(): void {
    const delayMs = backoffDelayMs(reconnectBackoff, this.#retries++);
    this.#stream = { at: 'waiting', timer: this.#options.clock.after(delayMs, () => this.#open()) };
  }

  /** Switches to the peer's next URL, which may use a different network. */
  #useNextUrl(): void {
    const at = (this.#urlAt + 1) % this.#options.urls.length;
    if (at === this.#urlAt) return;
    this.#urlAt = at;
    this.#connection?.close();
    this.#connection = undefined;
  }
}

const { methods } = services.peer;

/**
 * Whether the peer's host reported that the port is closed. Unlike a timeout, this cannot be
 * explained by a network partition.
 */
function isRefused({ code, message }: RpcStatus): boolean {
  return code === Status.UNAVAILABLE && message.includes('ECONNREFUSED');
}
