/**
 * The client side of an HTTP/2 connection, built from the same components as the server. All frames
 * of a socket read are handled together, and output is batched into one write per tick.
 */

import { request } from 'node:http';
import { isIP, isIPv6, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { IdTable, microtask, type Timer } from '@quorate/base';
import { orderedWritePaths, Status } from '@quorate/proto';
import type {
  CallEnd,
  CallListener,
  ConnectOptions,
  NewConnection,
  ProxyAddress,
  RpcCall,
  RpcCallOptions,
  RpcConnection,
} from '../../client-api.ts';
import { type RpcStatus, StatusError } from '../../error-status.ts';
import { dnsTimeoutMessage, lookupTimeoutMs } from '../../host-names.ts';
import { type H2Limits, h2Limits } from '../connection-limits.ts';
import { ControlFrames } from '../control-writer.ts';
import { Decompressor } from '../decompressor.ts';
import { FrameReader } from '../frame-reader.ts';
import { ErrorCode, frameBytesDefault, streamIdLimit } from '../frames.ts';
import { ConnectionError } from '../h2-errors.ts';
import { Keepalive } from '../keepalive.ts';
import { ChunkPool, Output } from '../output.ts';
import { writeClientPreface } from '../preface.ts';
import { readSocket } from '../read-socket.ts';
import { Sender } from '../sender.ts';
import { SocketWriter } from '../socket-writer.ts';
import { ClientCall } from './client-call.ts';
import { type ClientFrameHost, ClientFrames } from './client-frames.ts';
import { describeProtocol, dial, failureOf } from './dial.ts';
import { RequestHeaders } from './request-headers.ts';
import { UploadQueue } from './upload-queue.ts';

/** Time allowed for the server to read the final frames before the socket is destroyed. */
const closeGraceMs = 1_000;
const keepalivePing = Buffer.from('is there');
const noOptions: RpcCallOptions = {};

/** Receives the outcome of {@link openTunnel}. */
interface TunnelListener {
  /** `socket` leads to the server. With TLS, it wraps the socket to the proxy, and closes with it. */
  tunnelOpened(socket: Socket): void;
  /** May be called more than once. `reason` never contains the credentials. */
  tunnelFailed(reason: string): void;
}

/**
 * Connects to an HTTP/2 server with prior knowledge. Returns without waiting for the connection.
 */
export function connectH2(options: ConnectOptions, limits: H2Limits = h2Limits): RpcConnection {
  return new ClientConnection(options, limits);
}

class ClientConnection implements RpcConnection, ClientFrameHost, TunnelListener {
  readonly options: ConnectOptions;
  readonly limits: H2Limits;
  readonly decompressor: Decompressor;
  readonly streams: IdTable<ClientCall> = new IdTable<ClientCall>();
  readonly sender: Sender;
  readonly control: ControlFrames;
  heldBytes = 0;
  bytesRead = 0;
  nowMs = 0;
  lastStreamId = 0;
  /** Once set, incoming frames are ignored. */
  closed = false;
  pendingLookup: Promise<void> | undefined = undefined;
  /** Leads to the proxy until its tunnel is open. */
  private socket: Socket;
  private readonly output = new Output(new ChunkPool());
  /** Undefined until the socket leads to the server. Frames wait in `output`. */
  private writer: SocketWriter | undefined = undefined;
  private readonly reader = new FrameReader(frameBytesDefault);
  private readonly frames: ClientFrames;
  private readonly headers: RequestHeaders;
  private readonly keepalive: Keepalive;
  private handshake: Timer;
  /**
   * Calls queued behind the server's concurrency limit, in order. A Set, because thousands may be
   * removed at once.
   */
  private readonly waiting = new Set<ClientCall>();
  private readonly uploads: UploadQueue;
  /** Number of calls, open or queued, that keep the process alive. */
  private foregroundCount = 0;
  private endTimer: Timer | undefined = undefined;
  private reading = false;
  private flushScheduled = false;
  private prefaceReceived = false;
  /** Whether the `prepare` hook has completed, so that calls can start. */
  private prepared: boolean;
  /** The last stream id from the server's GOAWAY. */
  private goAwayStreamId = streamIdLimit;
  /** The reason why the connection stopped accepting calls. */
  private closingReason: string | undefined = undefined;
  /** The reason why the socket closed. */
  private failure: string | undefined = undefined;
  private socketError: Error | undefined = undefined;
  private readonly scheduledFlush: () => void;

  constructor(options: ConnectOptions, limits: H2Limits) {
    this.options = options;
    this.limits = limits;
    const { clock, connector, proxy, keepalive, sleepsWhenIdle = false } = options;
    this.prepared = options.prepare === undefined;
    this.decompressor = new Decompressor(clock);
    const { output } = this;
    this.sender = new Sender(output, limits.socketBytesMax);
    this.control = new ControlFrames(output);
    this.uploads = new UploadQueue(this.sender, limits.uploadsMax, (call) => this.tryBegin(call));
    writeClientPreface(output, this.control, limits);
    this.scheduledFlush = () => {
      if (this.flushScheduled) this.flush();
    };
    const dialed = proxy === undefined ? options : { ...options, host: proxy.host, port: proxy.port, tls: undefined };
    const socket = connector?.((chunk) => this.onData(chunk)) ?? dial(dialed);
    this.socket = socket;
    this.keepalive = new Keepalive(
      { clock, keepalive: { ...keepalive, minTimeMs: 0 } },
      {
        sendPing: () => this.ping(),
        keepaliveFailed: () => this.fail('keepalive ping timed out'),
        isAsleep: () => this.pendingLookup !== undefined || (sleepsWhenIdle && this.streams.count === 0),
      },
    );
    this.frames = new ClientFrames(this);
    this.headers = new RequestHeaders(options);
    const { host, port } = dialed;
    this.handshake = port === 0 || isIP(host) !== 0 ? this.limitHandshake() : this.limitLookup(host);
    if (proxy === undefined) this.attach(socket);
    else openTunnel(socket, proxy, options, this);
    socket.on('close', () => this.onClose());
    // A socket loses its unref state when it tries several addresses.
    socket.once('connect', () => this.unrefIfIdle());
    this.unrefIfIdle();
    this.flushLater();
  }

  // ---- public interface

  get isClosed(): boolean {
    return this.closed || this.closingReason !== undefined || this.socket.destroyed;
  }

  open(path: string, listener: CallListener, options: RpcCallOptions = noOptions): RpcCall {
    return this.start(new ClientCall(this, listener, this.headers.block(path, options), undefined), options);
  }

  openWithRequest(path: string, request: Buffer, listener: CallListener, options: RpcCallOptions = noOptions): RpcCall {
    const call = new ClientCall(this, listener, this.headers.block(path, options), request);
    call.isOrdered = orderedWritePaths.has(path);
    return this.start(call, options);
  }

  unary(path: string, request: Buffer, timeoutMs: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.openWithRequest(path, request, new UnaryListener(resolve, reject), { timeoutMs });
    });
  }

  flush(): void {
    this.flushScheduled = false;
    if (this.uploads.size > 0) this.uploads.advance();
    if (this.waiting.size > 0) this.beginWaiting();
    this.writer?.write();
  }

  finish(): void {
    if (this.prefaceReceived) this.stopAccepting('the connection was closed');
    else this.close();
  }

  close(): void {
    this.failure ??= 'the connection was closed';
    if (this.closed) return;
    this.control.goAway(0, ErrorCode.noError);
    this.abortAll({ code: Status.CANCELLED, message: this.failure }, 'aborted');
    if (this.prefaceReceived) this.endSocket();
    else this.socket.destroy();
  }

  // ---- callbacks for calls and frames

  flushLater(): void {
    if (this.reading || this.flushScheduled) return;
    this.flushScheduled = true;
    microtask(this.scheduledFlush);
  }

  sendWindowUpdate(id: number, bytes: number): void {
    this.control.windowUpdate(id, bytes);
    this.flushLater();
  }

  handshakeDone(): void {
    this.prefaceReceived = true;
    this.handshake.cancel();
    this.options.onReady?.();
    if (!this.prepared) this.prepare();
  }

  pingAcknowledged(): void {
    // Nothing to do: any received data counts as a sign of life.
  }

  callEnded(call: ClientCall): void {
    const { id } = call;
    if (!call.isBackground) this.foregroundCount--;
    this.unrefIfIdle();
    if (this.uploads.size > 0) {
      this.uploads.delete(call);
      this.flushLater();
    }
    if (id === 0) {
      this.waiting.delete(call);
      return;
    }
    if (!(call.localClosed && call.remoteClosed)) {
      // Either side may still consider the stream open.
      this.frames.reset(id, call.remoteClosed ? ErrorCode.noError : ErrorCode.cancel);
    }
    call.localClosed = true;
    call.remoteClosed = true;
    this.streams.delete(id);
    // The call may have ended outside a read, after a resume. Flush to start the next one.
    if (this.waiting.size > 0) this.flushLater();
    if (this.streams.count === 0 && this.closingReason !== undefined) this.closeSoon();
  }

  /** Handles GOAWAY. Throws ConnectionError if its last stream id increased. */
  goingAway(lastStreamId: number, reason: string): void {
    if (reason === 'too_many_pings') this.options.onTooManyPings?.();
    if (lastStreamId > this.goAwayStreamId)
      throw new ConnectionError(ErrorCode.protocolError, 'GOAWAY increased the last stream id');
    this.goAwayStreamId = lastStreamId;
    this.stopAccepting('the server is going away');
    for (const call of this.streams.all()) {
      if (call.id > lastStreamId) call.abort(unavailable('the server is going away'), 'unprocessed');
    }
  }

  // ---- connection lifecycle

  tunnelOpened(socket: Socket): void {
    this.attach(socket);
    this.flushLater();
  }

  tunnelFailed(reason: string): void {
    const { host, port } = this.options.proxy!;
    this.fail(`no connection through the proxy ${host}:${port}: ${reason}`);
  }

  /** Begins to exchange frames on a socket that leads to the server. */
  private attach(socket: Socket): void {
    const { output, sender, limits } = this;
    const { clock, connector, host, port } = this.options;
    this.socket = socket;
    this.writer = new SocketWriter({ socket, output, sender, limits, clock, flush: () => this.flush() });
    if (connector === undefined) readSocket(socket, (chunk) => this.onData(chunk));
    socket.resume();
    socket.on('error', (error: NodeJS.ErrnoException) => {
      this.socketError ??= error;
      this.failure ??= failureOf(error, port === 0 ? host : `${host}:${port}`);
    });
    socket.on('end', () => this.fail('the server closed the connection'));
  }

  /** Postpones the connect timeout and the keepalive until the host name has resolved. */
  private limitLookup(host: string): Timer {
    const { clock } = this.options;
    this.pendingLookup = new Promise((resolve) => {
      const end = (): void => {
        this.pendingLookup = undefined;
        resolve();
      };
      this.socket.once('close', end).once('lookup', (error) => {
        if (error || this.closed) return;
        end();
        this.handshake.cancel();
        this.handshake = this.limitHandshake();
        this.keepalive.onRead(clock.nowMs());
        this.keepalive.wake();
      });
    });
    return clock.after(lookupTimeoutMs, () => this.fail(dnsTimeoutMessage(host)));
  }

  private limitHandshake(): Timer {
    return this.options.clock.after(this.options.connectTimeoutMs, () => {
      if (this.socket.connecting || this.options.onOverdue?.() !== true) this.fail('connection timed out');
    });
  }

  private start(call: ClientCall, options: RpcCallOptions, goesFirst = false): RpcCall {
    const { timeoutMs, isBackground = false, receiveBytesMax } = options;
    const { clock, sleepsWhenIdle } = this.options;
    call.isBackground = isBackground;
    if (receiveBytesMax !== undefined) call.receiveBytesMax = Math.min(call.receiveBytesMax, receiveBytesMax);
    if (!isBackground && this.foregroundCount++ === 0 && sleepsWhenIdle === true) this.socket.ref();
    if (this.isClosed) {
      const status = unavailable(this.failure ?? this.closingReason ?? 'the connection is closed');
      call.localClosed = true;
      microtask(() => call.abort(status, 'unprocessed'));
      return call;
    }
    if (timeoutMs !== undefined) call.setDeadline(clock.after(timeoutMs, () => call.expire()));
    if (goesFirst) this.beginNow(call);
    else if (this.mayBegin && this.waiting.size === 0) this.beginOrHold(call);
    else this.waiting.add(call);
    return call;
  }

  private prepare(): void {
    const unary: NewConnection['unary'] = (path, request, { timeoutMs, receiveBytesMax }) =>
      new Promise((resolve, reject) => {
        const listener = new UnaryListener(resolve, reject);
        const call = new ClientCall(this, listener, this.headers.block(path, noOptions), request);
        call.receiveBytesMax = receiveBytesMax;
        this.start(call, { timeoutMs }, true);
      });
    this.options.prepare!({ socket: this.socket, unary }).then(
      () => {
        this.prepared = true;
        this.flush();
      },
      (error: unknown) => this.fail(error instanceof Error ? error.message : String(error)),
    );
  }

  private get mayBegin(): boolean {
    return this.prepared && this.streams.count < this.frames.connectionFrames.settings.concurrentStreamsMax;
  }

  private beginWaiting(): void {
    for (const call of this.waiting) {
      if (!this.mayBegin || this.isClosed) return;
      this.waiting.delete(call);
      this.beginOrHold(call);
    }
  }

  private beginOrHold(call: ClientCall): void {
    if (call.isOrdered || call.exceedsWindow) this.uploads.add(call);
    else this.beginNow(call);
  }

  private beginNow(call: ClientCall): void {
    this.begin(call);
    call.sendRequest();
  }

  private tryBegin(call: ClientCall): boolean {
    if (!this.mayBegin || this.isClosed) return false;
    this.begin(call);
    return true;
  }

  /** Assigns a stream to `call`, which must send its headers before the next call begins. */
  private begin(call: ClientCall): void {
    this.lastStreamId = this.lastStreamId === 0 ? 1 : this.lastStreamId + 2;
    call.begin(this.lastStreamId);
    this.streams.add(call);
    if (this.streams.count === 1 && this.options.sleepsWhenIdle === true) this.keepalive.wake();
    if (this.lastStreamId >= streamIdLimit - 1) this.stopAccepting('the connection ran out of stream ids');
    this.flushLater();
  }

  private onData(chunk: Buffer): void {
    if (this.closed) return;
    this.reading = true;
    this.bytesRead += chunk.length;
    this.nowMs = this.options.clock.nowMs();
    this.keepalive.onRead(this.nowMs);
    try {
      this.reader.read(chunk, this.frames);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      if (!this.prefaceReceived) this.failure ??= describeProtocol(chunk);
      this.goAway(error);
    }
    this.reading = false;
    this.flush();
  }

  /** Unreferences the socket while there are no foreground calls, so that the process can exit. */
  private unrefIfIdle(): void {
    if (this.options.sleepsWhenIdle === true && this.foregroundCount === 0) this.socket.unref();
  }

  private ping(): void {
    this.control.ping(keepalivePing, 0, 0);
    this.flushLater();
  }

  /** Sends GOAWAY and closes the connection after a protocol violation by the server. */
  private goAway(error: ConnectionError): void {
    const { host, port, logger } = this.options;
    logger.warn('closing connection after a protocol error by the server', {
      server: `${host}:${port}`,
      reason: error.message,
    });
    this.failure ??= `the server violated the HTTP/2 protocol: ${error.message}`;
    this.control.goAway(0, error.code, error.message);
    this.abortAll(unavailable(this.failure), 'lost');
    this.endSocket();
  }

  private fail(reason: string): void {
    this.failure ??= reason;
    this.socket.destroy();
  }

  /** Stops accepting calls. The connection closes when the last call ends. */
  private stopAccepting(reason: string): void {
    if (this.isClosed) return;
    this.closingReason = reason;
    this.options.onClosed?.(reason, undefined);
    // Queued calls can no longer start.
    for (const call of [...this.uploads.unopened, ...this.waiting]) call.abort(unavailable(reason), 'unprocessed');
    if (this.streams.count === 0) this.closeSoon();
  }

  /** Defers closing, because the last stream may have ended in the middle of a read. */
  private closeSoon(): void {
    microtask(() => this.close());
  }

  private onClose(): void {
    this.failure ??= 'the connection was lost';
    this.abortAll(unavailable(this.failure), 'lost');
    this.writer?.close();
    this.endTimer?.cancel();
  }

  private endSocket(): void {
    this.writer?.end();
    this.endTimer = this.options.clock.after(closeGraceMs, () => this.socket.destroy());
  }

  /** Aborts all calls and stops processing frames. */
  private abortAll(status: RpcStatus, end: CallEnd): void {
    if (this.closed) return;
    const isFirstNotice = this.closingReason === undefined;
    this.closed = true;
    this.handshake.cancel();
    this.keepalive.stop();
    if (isFirstNotice) this.options.onClosed?.(status.message, this.socketError);
    for (const call of [...this.streams.all(), ...this.uploads.unopened, ...this.waiting]) call.abort(status, end);
  }
}

/**
 * Asks the HTTP proxy at the other end of `toProxy` for a tunnel, with a CONNECT request. The proxy
 * resolves the server's name, and the certificate must match that name. The caller owns `toProxy`, and
 * limits the time.
 */
function openTunnel(
  toProxy: Socket,
  { credentials }: ProxyAddress,
  { host, port, tls }: Pick<ConnectOptions, 'host' | 'port' | 'tls'>,
  listener: TunnelListener,
): void {
  const secure = tls?.connectOptions(host);
  const target = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
  const authorization =
    credentials === undefined ? {} : { 'Proxy-Authorization': `Basic ${Buffer.from(credentials).toString('base64')}` };
  const headers = { Host: target, ...authorization };
  const failed = (error: Error): void => listener.tunnelFailed(failureOf(error, 'proxy'));
  toProxy.on('error', failed);
  request({ method: 'CONNECT', path: target, headers, createConnection: () => toProxy })
    .on('error', failed)
    .on('connect', ({ statusCode = 0 }, _socket, head) => {
      if (statusCode < 200 || statusCode > 299) return listener.tunnelFailed(`HTTP status ${statusCode}`);
      toProxy.off('error', failed);
      // The server's first frames can arrive together with the proxy's response.
      if (head.length > 0) toProxy.unshift(head);
      listener.tunnelOpened(secure === undefined ? toProxy : connectTls({ ...secure, socket: toProxy }));
    })
    .end();
}

function unavailable(message: string): RpcStatus {
  return { code: Status.UNAVAILABLE, message };
}

/** Settles a promise with the response of a unary call. */
class UnaryListener implements CallListener {
  private readonly resolve: (response: Buffer) => void;
  private readonly reject: (error: StatusError) => void;
  private response: Buffer | undefined = undefined;
  private count = 0;

  constructor(resolve: (response: Buffer) => void, reject: (error: StatusError) => void) {
    this.resolve = resolve;
    this.reject = reject;
  }

  onMessage(message: Buffer): void {
    this.response = message;
    this.count++;
  }

  onEnd({ code, message }: RpcStatus): void {
    if (code !== Status.OK) this.reject(new StatusError(code, message));
    else if (this.response === undefined || this.count > 1) {
      this.reject(
        new StatusError(Status.INTERNAL, `expected one response message for a unary call, received ${this.count}`),
      );
    } else this.resolve(this.response);
  }
}
