/**
 * Sends raft messages to one peer over a long stream, and opens it again when it breaks. A broken
 * stream is opened again after a pause, at the peer's next URL if it has several; what was on it is
 * lost, which raft expects. Nothing of raft's goes out before the peer answered with its own hello:
 * another data directory under the peer's id must not get messages for the former one.
 */

import { firstVersion } from '@quorate/apply';
import type { Histogram, MemberId, Timer } from '@quorate/base';
import { type Backoff, backoffDelayMs, formatId } from '@quorate/base';
import {
  Batch,
  HashAnswer,
  HashAsk,
  type Hello,
  InfoRequest,
  InfoResponse,
  LeaseAnswer,
  LeaseAsk,
  type Message,
  PromoteAnswer,
  PromoteAsk,
  SnapshotChunk,
  Status,
  services,
} from '@quorate/proto';
import type { RpcCall, RpcConnection, RpcStatus } from '@quorate/rpc';
import { OutgoingSnapshot } from './outgoing-snapshot.ts';
import type { PeerHandles } from './peer-metrics.ts';
import type { PeerOutage } from './peer-outage.ts';
import type { HashQuestion, LeaseQuestion, Refusal, SnapshotChunks, Speaker } from './peer-transport.ts';
import { connectPeer, type PeerParts, refusalIn } from './peer-wire.ts';
import { WaitingMessages } from './waiting-messages.ts';

export interface PeerLinkOptions extends PeerParts {
  readonly peer: MemberId;
  /** At least one. */
  readonly urls: readonly string[];
  readonly hello: () => Hello;
  readonly metrics: PeerHandles;
  readonly outage: PeerOutage;
  /** Of this member. */
  readonly appliedIndex: () => number;
  /** The peer accepted our stream. */
  readonly connected: () => void;
  readonly unreachable: () => void;
  /** The peer was connected and its port refuses connections now. */
  readonly gone: () => void;
  /** Why the peer is not to be spoken to; undefined when it is. */
  readonly refusalOf: (speaker: Speaker) => Refusal | undefined;
  /** The peer does not listen to us any more. */
  readonly refused: (refusal: Refusal) => void;
}

/** With more than this waiting for the peer, requests are not forwarded to it. */
const forwardingBytesMax = 8 * 1024 * 1024;
const reconnectBackoff: Backoff = { initialMs: 50, maxMs: 1_000 };

type OpenStream = {
  readonly at: 'open';
  readonly call: RpcCall;
  /** Since when the peer has accepted us: messages wait for that. */
  sinceMs: number | undefined;
  readonly waiting: WaitingMessages;
  /** The stream has as much as it can take: messages wait until it is drained. */
  isFull: boolean;
};
type Stream = { readonly at: 'closed' } | { readonly at: 'waiting'; readonly timer: Timer } | OpenStream;

export class PeerLink {
  readonly #options: PeerLinkOptions;
  /** Made when it is needed, and again once it is broken. */
  #connection: RpcConnection | undefined;
  #snapshot: OutgoingSnapshot | undefined;
  #urlAt = 0;
  #stream: Stream = { at: 'closed' };
  #retries = 0;
  /** Since the peer was last reported gone. */
  #wasConnected = false;
  #stopped = false;
  #incarnation = 0n;
  #version: string | undefined;
  #program: string | undefined;
  /** Why the peer was not spoken to when it answered last. */
  #refusal: Refusal | undefined;

  constructor(options: PeerLinkOptions) {
    this.#options = options;
  }

  get urls(): readonly string[] {
    return this.#options.urls;
  }

  /** Of the peer's data directory, as its last hello said; 0n before. */
  get incarnation(): bigint {
    return this.#incarnation;
  }

  /** Of the peer's server, as its last hello said; undefined before. */
  get version(): string | undefined {
    return this.#version;
  }

  /** Of the peer's kvd, as its last hello said: empty for 0.1.0, undefined before. */
  get program(): string | undefined {
    return this.#program;
  }

  /** Since when the peer accepted our stream without a break; undefined while it has not. */
  get connectedSinceMs(): number | undefined {
    return this.#stream.at === 'open' ? this.#stream.sinceMs : undefined;
  }

  /** Milliseconds that its clock is ahead of this member's; undefined while that is not known. */
  clockAheadMs: number | undefined;

  get roundTrip(): Histogram {
    return this.#options.metrics.roundTrip;
  }

  start(): void {
    this.#open();
  }

  /** The peer called us, so it is there: the pause between two attempts is over. */
  called(): void {
    this.#retries = 0;
    if (this.#stream.at !== 'waiting') return;
    this.#stream.timer.cancel();
    this.#open();
  }

  /** Whether requests that are forwarded to the peer now would leave soon. */
  get takesRequests(): boolean {
    const stream = this.#stream;
    return stream.at === 'open' && stream.sinceMs !== undefined && stream.waiting.sizeBytes <= forwardingBytesMax;
  }

  /** Drops messages, and says so, when there is no stream or too much waits for it. */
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

  /** Writes what was sent; without it that happens at the end of the turn. */
  flush(): void {
    this.#connection?.flush();
  }

  async askLease(ask: LeaseQuestion, timeoutMs: number): Promise<LeaseAnswer> {
    const request = LeaseAsk.encode(LeaseAsk.create({ ...ask, hello: this.#options.hello() }));
    return LeaseAnswer.decode(await this.#connect().unary(methods.lease.path, request, timeoutMs));
  }

  async askPromote(id: MemberId, timeoutMs: number): Promise<PromoteAnswer> {
    const request = PromoteAsk.encode(PromoteAsk.create({ id, hello: this.#options.hello() }));
    return PromoteAnswer.decode(await this.#connect().unary(methods.promote.path, request, timeoutMs));
  }

  async askHash(ask: HashQuestion, timeoutMs: number): Promise<HashAnswer> {
    const request = HashAsk.encode(HashAsk.create({ ...ask, hello: this.#options.hello() }));
    return HashAnswer.decode(await this.#connect().unary(methods.hash.path, request, timeoutMs));
  }

  /**
   * Asks for what the peer says at once, and shows it as metrics. Resolves with what its clock
   * shows, or 0 from a former version; rejects when there is no answer within `timeoutMs`.
   */
  async ping(timeoutMs: number): Promise<number> {
    const request = InfoRequest.encode(InfoRequest.create({ hello: this.#options.hello() }));
    const answer = InfoResponse.decode(await this.#connect().unary(methods.info.path, request, timeoutMs));
    const { appliedIndex, storeInUseBytes, hello, unixMs } = answer;
    const behind = Math.max(0, this.#options.appliedIndex() - appliedIndex);
    this.#options.metrics.reported({ behind, storeInUseBytes, version: hello?.program || firstVersion });
    return unixMs;
  }

  /**
   * Only to a peer that is who we think it is; rejects otherwise, and when the receiver does not
   * take it.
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
      // The peer's only message on this stream is its hello: it accepted us.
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
      waiting: new WaitingMessages(),
      isFull: false,
    };
    this.#stream = stream;
    this.#write(stream, { hello: this.#options.hello(), messages: [] });
  }

  /**
   * Any client that may add members chooses their URLs. One that cannot even be dialled, as https
   * without certificates, is a peer that cannot be reached.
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
    const { logger, peer, clock, connected, refusalOf, metrics, outage } = this.#options;
    this.#incarnation = hello.incarnation;
    this.#version = hello.version;
    this.#program = hello.program;
    const refusal = refusalOf({ from: peer, incarnation: hello.incarnation, program: hello.program });
    const isNews = refusal !== this.#refusal;
    this.#refusal = refusal;
    if (refusal !== undefined) {
      // It is asked again every second.
      if (isNews) logger.warn('refusing to communicate with a member', { peer: formatId(peer), reason: refusal });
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

  /** Goes on when the stream is drained, on another turn of the event loop. */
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
    // One that was there for long is asked at once: if its process is dead, the port says so.
    const isSudden = stream.sinceMs !== undefined && clock.nowMs() - stream.sinceMs > reconnectBackoff.maxMs;
    if (isSudden) this.#stream = { at: 'waiting', timer: clock.after(0, () => this.#open()) };
    else this.#openLater();
    if (!wasConnected) this.#useNextUrl();
    if (stream.waiting.count > 0) metrics.sendFailures.add(stream.waiting.count);
    unreachable();
    const refusal = refusalIn(status);
    if (refusal !== undefined) refused(refusal);
    if (wasConnected) this.#wasConnected = true;
    if (!this.#wasConnected || !isRefused(status)) return;
    this.#wasConnected = false;
    gone();
  }

  #openLater(): void {
    const delayMs = backoffDelayMs(reconnectBackoff, this.#retries++);
    this.#stream = { at: 'waiting', timer: this.#options.clock.after(delayMs, () => this.#open()) };
  }

  /** The peer's other URLs may lead through another network. */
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
 * A refused connection is the word of the peer's machine that the port is closed; silence would
 * only mean a broken network.
 */
function isRefused({ code, message }: RpcStatus): boolean {
  return code === Status.UNAVAILABLE && message.includes('ECONNREFUSED');
}
