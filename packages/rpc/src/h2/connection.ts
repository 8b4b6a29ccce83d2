/**
 * The server side of an HTTP/2 connection: reads from the socket, dispatches frames and writes the
 * resulting output.
 *
 *   socket ── chunk ──► FrameReader ── frames ──► ServerFrames ──► CallStream ──► Call ──► handler
 *   socket ◄── one write per tick ── Output ◄── Sender, ControlFrames ◄── reply
 *
 * All frames of one read are handled together, and their output is sent in one write. Responses
 * produced later are batched and flushed in a microtask.
 */
import type { Socket } from 'node:net';
import { IdTable, type Timer } from '@quorate/base';
import type { ByteBudget } from '../budget/byte-budget.ts';
import { type HttpListener, peerOf } from '../http.ts';
import type { ServeOptions } from '../server-options.ts';
import { commonNameOf } from '../tls/client-rules.ts';
import { isEncrypted } from '../tls/is-encrypted.ts';
import { ConnectionCalls } from './connection-calls.ts';
import { type H2Limits, initialWindowOf, limitsWithin } from './connection-limits.ts';
import { ControlFrames } from './control-writer.ts';
import type { DeadlineWheel } from './deadline-wheel.ts';
import type { Decompressor } from './decompressor.ts';
import { FrameReader } from './frame-reader.ts';
import { ErrorCode, frameBytesDefault, Setting, streamIdLimit } from './frames.ts';
import { ConnectionError } from './h2-errors.ts';
import { Keepalive } from './keepalive.ts';
import { type ChunkPool, Output } from './output.ts';
import { PrefaceReader, writeServerPreface } from './preface.ts';
import { readSocket } from './read-socket.ts';
import type { Routes } from './request-head.ts';
import type { ServedStream } from './request-opener.ts';
import { Sender } from './sender.ts';
import { type ServerFrameHost, ServerFrames } from './server-frames.ts';
import { SocketWriter } from './socket-writer.ts';

/** Settings and services shared by the connections of a transport. */
export interface ConnectionContext {
  readonly options: ServeOptions;
  readonly limits: H2Limits;
  readonly routes: Routes;
  readonly wheel: DeadlineWheel;
  readonly pool: ChunkPool;
  readonly decompressor: Decompressor;
  /** Schedules `connection.flush()` in a microtask. */
  flushSoon(connection: Connection): void;
  /** Called when the socket has closed. */
  gone(connection: Connection): void;
}

/**
 * Time allowed for the client to read the final frames before the socket is destroyed, and to
 * acknowledge the drain PING.
 */
const closeGraceMs = 1_000;
const drainPing = Buffer.from('draining');
const keepalivePing = Buffer.from('is there');
const uploadPing = Buffer.from('uploads?');

export class Connection implements ServerFrameHost {
  readonly options: ServeOptions;
  limits: H2Limits;
  readonly routes: Routes;
  readonly wheel: DeadlineWheel;
  readonly decompressor: Decompressor;
  readonly peer: string;
  readonly commonName: string | undefined;
  readonly isSecure: boolean;
  readonly http: HttpListener | undefined;
  readonly socket: Socket;
  readonly streams: IdTable<ServedStream> = new IdTable<ServedStream>();
  readonly sender: Sender;
  readonly control: ControlFrames;
  readonly keepalive: Keepalive;
  readonly calls: ConnectionCalls;
  heldBytes = 0;
  nowMs = 0;
  /** Once set, incoming frames are ignored. */
  closed = false;
  refusing = false;
  private readonly context: ConnectionContext;
  private readonly output: Output;
  private readonly writer: SocketWriter;
  private readonly reader = new FrameReader(frameBytesDefault);
  private readonly frames: ServerFrames;
  private readonly handshake: Timer;
  private readonly preface = new PrefaceReader();
  private reading = false;
  private flushScheduled = false;
  /** Calls whose response completed before their request did. They are reset at the next flush. */
  private earlyResponses: ServedStream[] = [];
  private draining = false;
  private endTimer: Timer | undefined = undefined;

  constructor(socket: Socket, context: ConnectionContext, http: HttpListener | undefined) {
    const { options, limits } = context;
    this.context = context;
    this.socket = socket;
    this.peer = peerOf(socket);
    this.commonName = commonNameOf(socket);
    this.isSecure = isEncrypted(socket);
    this.http = http;
    this.options = options;
    this.limits = limits;
    this.routes = context.routes;
    this.wheel = context.wheel;
    this.decompressor = context.decompressor;
    const output = new Output(context.pool);
    this.output = output;
    this.sender = new Sender(output, limits.socketBytesMax);
    this.control = new ControlFrames(output);
    const flush = (): void => this.flush();
    const { sender } = this;
    this.writer = new SocketWriter({ socket, output, sender, limits, clock: options.clock, flush });
    this.keepalive = new Keepalive(options, {
      sendPing: () => this.ping(keepalivePing),
      keepaliveFailed: () => this.fail('keepalive ping timed out'),
    });
    this.calls = new ConnectionCalls(this);
    if (options.budget !== undefined) this.limits = limitsWithin(limits, options.budget.sizes.requestBytes);
    this.frames = new ServerFrames(this);
    this.handshake = options.clock.after(options.handshakeTimeoutMs, () => this.fail('http2 handshake timed out'));
  }

  /** Starts serving. `head` holds the bytes already read from the socket. */
  start(head: Buffer): void {
    const { socket } = this;
    socket.setNoDelay(true);
    readSocket(socket, (chunk) => this.onData(chunk));
    // A half-closed client can neither complete its requests nor acknowledge pings.
    socket.on('end', () => this.end());
    socket.on('error', (error) => this.options.logger.debug('connection failed', { error: error.message }));
    socket.on('close', () => this.destroy());
    writeServerPreface(this.control, this.limits, this.options.maxConcurrentStreams);
    this.onData(head);
    socket.resume();
  }

  /** Aborts all calls and closes the connection immediately. */
  destroy(): void {
    this.socket.destroy();
    this.abortAll();
    this.endTimer?.cancel();
    this.context.gone(this);
  }

  /**
   * Starts a graceful shutdown, and closes the connection after its last stream. New streams may
   * already be in flight, so the final GOAWAY is only sent after a PING round trip (RFC 9113, 6.8).
   */
  drain(): void {
    if (this.closed || this.draining) return;
    this.draining = true;
    if (!this.preface.isDone) {
      this.destroy();
      return;
    }
    this.control.goAway(streamIdLimit, ErrorCode.noError);
    this.ping(drainPing);
    this.endTimer = this.options.clock.after(closeGraceMs, () => this.refuseNewStreams());
  }

  /** Writes the buffered output. */
  flush(): void {
    this.flushScheduled = false;
    if (this.earlyResponses.length > 0) this.resetEarlyResponses();
    this.writer.write();
    this.calls.countOutput(0);
  }

  // ---- callbacks for calls and frames

  chargeTo(budget: ByteBudget): void {
    if (this.calls.account !== undefined) return;
    this.calls.chargeTo(budget);
    // The client may use the larger window until it has received the new one.
    const { streamWindowBytes } = this.limits;
    this.limits = { ...limitsWithin(this.limits, budget.sizes.requestBytes), streamWindowBytes };
    this.control.settings([[Setting.initialWindowSize, initialWindowOf(this.limits)]]);
  }

  throttle(): void {
    this.writer.throttle();
  }

  flushLater(): void {
    this.calls.countOutput(this.output.sizeBytes);
    if (this.reading || this.flushScheduled) return;
    this.flushScheduled = true;
    this.context.flushSoon(this);
  }

  sendWindowUpdate(id: number, bytes: number): void {
    this.control.windowUpdate(id, bytes);
    this.flushLater();
  }

  handshakeDone(): void {
    this.handshake.cancel();
  }

  pingUploader(): void {
    this.ping(uploadPing);
  }

  pingAcknowledged(payload: Buffer, start: number): void {
    const ping = payload.subarray(start, start + drainPing.length);
    if (ping.equals(uploadPing)) this.calls.uploaderResponded();
    else if (this.draining && ping.equals(drainPing)) this.refuseNewStreams();
  }

  callEnded(call: ServedStream): void {
    if (call.remoteClosed) this.forget(call);
    else this.earlyResponses.push(call);
  }

  remoteEnded(call: ServedStream): void {
    if (call.localClosed) this.forget(call);
  }

  streamRejected(streamId: number, endStream: boolean): void {
    if (!endStream) this.frames.reset(streamId, ErrorCode.noError);
  }

  resetStream(streamId: number): void {
    this.frames.reset(streamId, ErrorCode.internalError);
    this.flushLater();
  }

  // ---- connection lifecycle

  private onData(chunk: Buffer): void {
    if (this.closed) return;
    this.reading = true;
    this.nowMs = this.options.clock.nowMs();
    this.keepalive.onRead(this.nowMs);
    try {
      const from = this.preface.isDone ? 0 : this.preface.read(chunk);
      this.reader.read(from === 0 ? chunk : chunk.subarray(from), this.frames);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.goAway(error);
    }
    this.reading = false;
    this.flush();
  }

  private ping(payload: Buffer): void {
    this.control.ping(payload, 0, 0);
    this.flushLater();
  }

  /**
   * Resets streams whose response completed before the request, so that the client stops sending
   * (RFC 9113, 8.1). This is deferred because some clients send END_STREAM in a separate frame,
   * which may be in the same read.
   */
  private resetEarlyResponses(): void {
    const calls = this.earlyResponses;
    this.earlyResponses = [];
    for (const call of calls) {
      if (!call.remoteClosed) this.frames.reset(call.id, ErrorCode.noError);
    }
    this.endIfDrained();
  }

  /** Removes a stream that both sides have closed. */
  private forget(call: ServedStream): void {
    this.streams.delete(call.id);
    this.endIfDrained();
  }

  private refuseNewStreams(): void {
    if (this.closed || this.refusing) return;
    this.refusing = true;
    this.control.goAway(this.frames.opener.lastStreamId, ErrorCode.noError);
    this.endIfDrained();
    this.flushLater();
  }

  private endIfDrained(): void {
    if (this.refusing && this.streams.count === 0) this.end();
  }

  /** Sends GOAWAY and closes the connection after a protocol violation by the client. */
  private goAway(error: ConnectionError): void {
    const { peer } = this;
    this.options.logger.warn('closing connection after a protocol error by the client', {
      peer,
      reason: error.message,
    });
    this.control.goAway(this.frames.opener.lastStreamId, error.code, error.message);
    this.end();
  }

  fail(reason: string): void {
    this.options.logger.warn('closing connection', { peer: this.peer, reason });
    this.destroy();
  }

  /**
   * Flushes and closes the connection. The socket is destroyed if the client does not close its
   * side in time.
   */
  private end(): void {
    if (this.closed) return;
    this.writer.end();
    this.abortAll();
    this.endTimer?.cancel();
    this.endTimer = this.options.clock.after(closeGraceMs, () => this.socket.destroy());
  }

  /** Aborts all calls and stops processing frames. */
  private abortAll(): void {
    this.closed = true;
    this.writer.close();
    this.handshake.cancel();
    this.keepalive.stop();
    for (const call of this.streams.all()) {
      this.streams.delete(call.id);
      call.abort();
    }
    this.calls.close();
  }
}
