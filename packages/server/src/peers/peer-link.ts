/**
 * Sends Raft messages to one peer over a control stream and a log stream, each on its own
 * connection: see docs/internals/peer-transport.md. If either fails, both are reopened after a
 * backoff, at the peer's next URL if it has several. In-flight messages are lost, which Raft
 * tolerates. No Raft message is sent until the peer returns its hellos, so that a different
 * incarnation with the same ID never receives messages meant for the previous one.
 */

import { firstVersion } from '@quorate/apply';
import type { Histogram, MemberId, Timer } from '@quorate/base';
import { type Backoff, backoffDelayMs, formatId } from '@quorate/base';
import {
  type Hello,
  InfoRequest,
  InfoResponse,
  type Message,
  PeerEraseRequest,
  PeerEraseResponse,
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
import type { RpcConnection, RpcStatus } from '@quorate/rpc';
import { OutgoingSnapshot } from './outgoing-snapshot.ts';
import type { PeerHandles } from './peer-metrics.ts';
import type { PeerOutage } from './peer-outage.ts';
import {
  type EraseQuery,
  type HashQuery,
  type LeaseQuery,
  type PeerRejection,
  type PeerSender,
  type PeerStream,
  type SnapshotChunks,
  streamOf,
} from './peer-transport.ts';
import { connectPeer, type PeerDependencies, parseRejection } from './peer-wire.ts';
import { RaftStream, type RaftStreamOptions } from './raft-stream.ts';

export interface PeerLinkOptions extends PeerDependencies {
  readonly peer: MemberId;
  /** The peer's URLs. Must not be empty. */
  readonly urls: readonly string[];
  readonly hello: () => Hello;
  readonly metrics: PeerHandles;
  readonly outage: PeerOutage;
  /** Returns this member's applied index. */
  readonly appliedIndex: () => number;
  /** Called when the peer has accepted both streams. */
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

interface OpenStreams extends Readonly<Record<PeerStream, RaftStream>> {
  readonly at: 'open';
  /** When the peer had accepted both streams. Messages are queued until then. */
  sinceMs: number | undefined;
}
type LinkState = { readonly at: 'closed' } | { readonly at: 'waiting'; readonly timer: Timer } | OpenStreams;

export class PeerLink {
  readonly #options: PeerLinkOptions;
  /** Each is created lazily, and again after it closes. */
  readonly #connections = new Map<PeerStream, RpcConnection>();
  #snapshot: OutgoingSnapshot | undefined;
  #urlAt = 0;
  #state: LinkState = { at: 'closed' };
  #retries = 0;
  /** Whether the peer has connected since it was last reported gone. */
  #wasConnected = false;
  #stopped = false;
  #incarnation = 0n;
  #version: string | undefined;
  #program: string | undefined;
  #authProblem = '';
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
   * The kvd version in the peer's last hello, or undefined before the first one.
   */
  get program(): string | undefined {
    return this.#program;
  }

  /** Why the peer could not run with authentication enabled, according to its last hello. */
  get authProblem(): string {
    return this.#authProblem;
  }

  /** When the peer accepted the current streams, or undefined if it is disconnected. */
  get connectedSinceMs(): number | undefined {
    return this.#state.at === 'open' ? this.#state.sinceMs : undefined;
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
    if (this.#state.at !== 'waiting') return;
    this.#state.timer.cancel();
    this.#open();
  }

  /** Whether a request forwarded to the peer now would be sent promptly. */
  get takesRequests(): boolean {
    const state = this.#state;
    return state.at === 'open' && state.sinceMs !== undefined && state.log.queue.sizeBytes <= forwardingBytesMax;
  }

  /**
   * Sends or queues messages. Drops them and reports the peer unreachable if there are no streams or
   * a queue is full.
   */
  send(messages: readonly Message[]): void {
    const state = this.#state;
    if (state.at !== 'open') {
      this.#dropped(messages.length);
      return;
    }
    let droppedCount = 0;
    for (const message of messages) droppedCount += state[streamOf(message)].queue.add(message);
    if (droppedCount > 0) this.#dropped(droppedCount);
    if (state.sinceMs !== undefined) flush(state);
  }

  async forwardLease(query: LeaseQuery, timeoutMs: number): Promise<PeerLeaseResponse> {
    const request = PeerLeaseRequest.encode(PeerLeaseRequest.create({ ...query, hello: this.#options.hello() }));
    return PeerLeaseResponse.decode(await this.#connect('control').unary(methods.lease.path, request, timeoutMs));
  }

  async forwardPromote(id: MemberId, timeoutMs: number): Promise<PeerPromoteResponse> {
    const request = PeerPromoteRequest.encode(PeerPromoteRequest.create({ id, hello: this.#options.hello() }));
    return PeerPromoteResponse.decode(await this.#connect('control').unary(methods.promote.path, request, timeoutMs));
  }

  async fetchHash(query: HashQuery, timeoutMs: number): Promise<PeerHashResponse> {
    const request = PeerHashRequest.encode(PeerHashRequest.create({ ...query, hello: this.#options.hello() }));
    return PeerHashResponse.decode(await this.#connect('control').unary(methods.hash.path, request, timeoutMs));
  }

  async erase(query: EraseQuery, timeoutMs: number): Promise<PeerEraseResponse> {
    const request = PeerEraseRequest.encode({ ...query, hello: this.#options.hello() });
    return PeerEraseResponse.decode(await this.#connect('control').unary(methods.erase.path, request, timeoutMs));
  }

  /**
   * Fetches the peer's status and exports it as metrics. Resolves with the peer's wall clock time.
   * Rejects after `timeoutMs`.
   */
  async ping(timeoutMs: number): Promise<number> {
    const request = InfoRequest.encode(InfoRequest.create({ hello: this.#options.hello() }));
    const response = InfoResponse.decode(await this.#connect('control').unary(methods.info.path, request, timeoutMs));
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
    if (this.#state.at === 'waiting') this.#state.timer.cancel();
    if (this.connectedSinceMs !== undefined) this.#options.metrics.disconnected();
    this.#state = { at: 'closed' };
    this.#snapshot?.cancel();
    this.#closeConnections();
  }

  #connect(kind: PeerStream): RpcConnection {
    if (this.#connections.get(kind)?.isClosed !== false) this.#connections.set(kind, this.#newConnection());
    return this.#connections.get(kind)!;
  }

  #closeConnections(): void {
    for (const connection of [...this.#connections.values()]) connection.close();
  }

  #newConnection(): RpcConnection {
    return connectPeer(this.#url, this.#options, this.#options.peer);
  }

  get #url(): string {
    return this.#options.urls[this.#urlAt]!;
  }

  #open(): void {
    if (this.#stopped) return;
    const connections = this.#tryConnect();
    if (connections === undefined) return;
    const options: RaftStreamOptions = {
      hello: this.#options.hello(),
      sentBytes: this.#options.metrics.sentBytes,
      onAccepted: () => this.#accepted(streams),
      onEnd: (status) => this.#broken(streams, status),
    };
    const streams: OpenStreams = {
      at: 'open',
      control: new RaftStream('control', connections.control, options),
      log: new RaftStream('log', connections.log, options),
      sinceMs: undefined,
    };
    this.#state = streams;
  }

  /**
   * Treats a URL that cannot be dialed, such as https without certificates, as an unreachable peer.
   * This must not throw, because any client that may add members can choose such a URL.
   */
  #tryConnect(): Record<PeerStream, RpcConnection> | undefined {
    try {
      return { control: this.#connect('control'), log: this.#connect('log') };
    } catch (error) {
      this.#options.outage.failed(this.#url, error instanceof Error ? error.message : String(error));
      this.#openLater();
      this.#useNextUrl();
      return undefined;
    }
  }

  #accepted(streams: OpenStreams): void {
    if (this.#state !== streams || streams.sinceMs !== undefined) return;
    const [hello, logHello] = [streams.control.peerHello, streams.log.peerHello];
    if (hello === undefined || logHello === undefined) return;
    if (hello.incarnation !== logHello.incarnation) {
      this.#broken(streams, { code: Status.UNAVAILABLE, message: 'the address leads to two members with the same ID' });
      this.#closeConnections();
      return;
    }
    const { logger, peer, clock, connected, rejectionOf, metrics, outage } = this.#options;
    this.#incarnation = hello.incarnation;
    this.#version = hello.version;
    this.#program = hello.program;
    this.#authProblem = hello.authProblem;
    const rejection = rejectionOf({ from: peer, incarnation: hello.incarnation, program: hello.program });
    const isNew = rejection !== this.#rejection;
    this.#rejection = rejection;
    if (rejection !== undefined) {
      // The link retries every second, so log only changes.
      if (isNew) logger.warn('refusing to communicate with a member', { peer: formatId(peer), reason: rejection });
      this.#retries = Number.POSITIVE_INFINITY;
      this.#broken(streams, { code: Status.UNAVAILABLE, message: `this member refuses it (${rejection})` });
      return;
    }
    streams.sinceMs = clock.nowMs();
    metrics.connected();
    outage.over(this.#url);
    this.#retries = 0;
    flush(streams);
    connected();
  }

  #dropped(count: number): void {
    this.#options.metrics.sendFailures.add(count);
    this.#options.unreachable();
  }

  #broken(streams: OpenStreams, status: RpcStatus): void {
    if (this.#state !== streams || this.#stopped) return;
    const { clock, unreachable, gone, refused, metrics, outage } = this.#options;
    const wasConnected = streams.sinceMs !== undefined;
    if (wasConnected) metrics.disconnected();
    const reason = status.message === '' ? 'closed by peer' : status.message;
    if (wasConnected) outage.lost(this.#url, reason);
    else outage.failed(this.#url, reason);
    // Redial a long-lived peer immediately: a refused connection shows that its process died.
    const isSudden = streams.sinceMs !== undefined && clock.nowMs() - streams.sinceMs > reconnectBackoff.maxMs;
    if (isSudden) this.#state = { at: 'waiting', timer: clock.after(0, () => this.#open()) };
    else this.#openLater();
    // A surviving connection is reused, so that new proposals cannot overtake those in its socket.
    streams.control.cancel();
    streams.log.cancel();
    if (!wasConnected) this.#useNextUrl();
    metrics.sendFailures.add(streams.control.queue.count + streams.log.queue.count);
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
    this.#state = { at: 'waiting', timer: this.#options.clock.after(delayMs, () => this.#open()) };
  }

  /** Switches to the peer's next URL, which may use a different network. */
  #useNextUrl(): void {
    const at = (this.#urlAt + 1) % this.#options.urls.length;
    if (at === this.#urlAt) return;
    this.#urlAt = at;
    this.#closeConnections();
  }
}

const { methods } = services.peer;

function flush({ control, log }: OpenStreams): void {
  control.flush();
  log.flush();
}

/**
 * Whether the peer's host reported that the port is closed. Unlike a timeout, this cannot be
 * explained by a network partition.
 */
function isRefused({ code, message }: RpcStatus): boolean {
  return code === Status.UNAVAILABLE && message.includes('ECONNREFUSED');
}
