/**
 * The client-side interface of gRPC connections and calls. A connection never reconnects: its owner
 * replaces it, choosing the endpoint and the backoff.
 */
import type { Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type { Clock, Logger } from '@quorate/base';
import type { RpcStatus } from './error-status.ts';
import type { ArrangeAddresses } from './host-names.ts';

/** Provides the TLS options for outgoing connections. */
export interface SecureOptions {
  /** Returns the `tls.connect` options for `host`, which the server certificate must match. */
  connectOptions(host: string): ConnectionOptions;
}

/** A connection that is being prepared, while regular calls are still queued. */
export interface NewConnection {
  /** Identifies the connection. Do not read from or write to it. */
  readonly socket: Socket;
  /**
   * Makes a unary call ahead of the queued calls. It has its own response size limit, because the
   * server is not authenticated yet.
   */
  unary(
    path: string,
    request: Buffer,
    limits: { readonly timeoutMs: number; readonly receiveBytesMax: number },
  ): Promise<Buffer>;
}

/** Opens a socket that has its own handshake, and passes the bytes that follow it to `onData`. */
export type Connector = (onData: (chunk: Buffer) => void) => Socket;

/** An HTTP CONNECT proxy. */
export interface ProxyAddress {
  readonly host: string;
  readonly port: number;
  /** `user:password`, if the proxy requires authentication. */
  readonly credentials: string | undefined;
}

export interface ConnectOptions {
  /** Hostname, IP address or Unix socket path. */
  readonly host: string;
  /** TCP port, or 0 for a Unix socket. */
  readonly port: number;
  /** Returns the addresses of a hostname in the order in which to try them. Default: the resolver's order. */
  readonly arrangeAddresses?: ArrangeAddresses | undefined;
  /** Opens the socket. The host and port then only appear in messages. */
  readonly connector?: Connector | undefined;
  /** Tunnels the connection. Only the proxy's host is then looked up. */
  readonly proxy?: ProxyAddress | undefined;
  /** Local address to bind to. By default, the operating system chooses one. */
  readonly localAddress?: string | undefined;
  /** Enables TLS. The default is plaintext. */
  readonly tls?: SecureOptions | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of a received message. */
  readonly receiveBytesMax: number;
  /**
   * A PING is sent after `intervalMs` without reads. The connection is closed if nothing is read
   * within another `timeoutMs`.
   */
  readonly keepalive: { readonly intervalMs: number; readonly timeoutMs: number };
  /** Time allowed for connecting and receiving the server preface. It starts after the DNS lookup. */
  readonly connectTimeoutMs: number;
  /** Called after that time if the socket has connected. If it returns true, the connection keeps waiting for the preface. */
  readonly onOverdue?: () => boolean;
  /**
   * If set, a connection without calls sends no pings, which servers forbid, and does not keep the
   * process alive. The clock's timers must be unreferenced too.
   */
  readonly sleepsWhenIdle?: boolean;
  /** Called when the server preface arrives. From then on, calls are sent immediately. */
  readonly onReady?: () => void;
  /**
   * Called after the server preface. Calls are queued until it resolves. If it rejects, the
   * connection fails with the error's message.
   */
  readonly prepare?: ((connection: NewConnection) => Promise<void>) | undefined;
  /**
   * Called when the server closes the connection with too_many_pings. The next connection should
   * double its keepalive interval (gRFC A8).
   */
  readonly onTooManyPings?: () => void;
  /**
   * Called when the connection stops accepting calls. `error` is the socket error, if any.
   * In-flight calls may continue.
   */
  readonly onClosed?: (reason: string, error: Error | undefined) => void;
}

/**
 * How a call ended.
 *
 * - `completed`: the server sent a status
 * - `unprocessed`: the server did not process the call and never will
 * - `lost`: the connection failed, so the outcome is unknown
 * - `aborted`: the client terminated the call, or the server did without a status
 */
export type CallEnd = 'completed' | 'unprocessed' | 'lost' | 'aborted';

/** Receives the messages and the final status of a call. */
export interface CallListener {
  /**
   * Receives a message, whose buffer is never reused. Throwing DecodeError fails the call. Any
   * other exception crashes the process.
   */
  onMessage(message: Buffer): void;
  /** Called exactly once when the call ends for any reason, after all other callbacks. */
  onEnd(status: RpcStatus, end: CallEnd): void;
  /** Called when sending can resume after `send` returned false. */
  onDrain?(): void;
}

/** Per-call options, sent in the request headers. */
export interface RpcCallOptions {
  /** The call fails with DEADLINE_EXCEEDED after this time. */
  readonly timeoutMs?: number | undefined;
  /**
   * Request metadata with lowercase names and printable ASCII values. Do not modify the object
   * afterward, because its encoding is cached by identity.
   */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** With `sleepsWhenIdle`, lets the process exit while the call is in flight. */
  readonly isBackground?: boolean | undefined;
  /** Lowers the connection's limit on the size of a response for this call. */
  readonly receiveBytesMax?: number | undefined;
}

/** An in-flight call. */
export interface RpcCall {
  /**
   * Sends a message, queuing whatever flow control or the socket cannot accept yet. If it returns
   * false, wait for `onDrain` before sending more.
   */
  send(message: Buffer): boolean;
  /** Bytes queued because of flow control or socket backpressure. */
  readonly queuedBytes: number;
  /**
   * Pauses message delivery until `resume`. The server can send at most one flow-control window
   * in the meantime.
   */
  pause(): void;
  resume(): void;
  /** Half-closes the call: no more messages will be sent. */
  end(): void;
  /** Cancels the call on both sides with status CANCELLED. */
  cancel(): void;
}

/** A connection to a server. It connects automatically and queues calls until it is ready. */
export interface RpcConnection {
  /**
   * Whether new calls are rejected, because the connection failed, was closed or received GOAWAY.
   */
  readonly isClosed: boolean;
  /**
   * Set during the DNS lookup, and resolves when that has succeeded or the connection has closed. A deadline
   * that gives up on the address must start after it, or a slow name server would fail every attempt.
   */
  readonly pendingLookup?: Promise<void> | undefined;
  /** Number of bytes received so far, if the connection counts them. */
  readonly bytesRead?: number | undefined;
  /**
   * Opens a call of any type to `path`. If the connection is closed, the call fails asynchronously
   * with UNAVAILABLE. Calls beyond the server's concurrency limit are queued.
   */
  open(path: string, listener: CallListener, options?: RpcCallOptions): RpcCall;
  /** Opens a call with a single request, and sends the headers, message and END_STREAM together. */
  openWithRequest(path: string, request: Buffer, listener: CallListener, options?: RpcCallOptions): RpcCall;
  /** Makes a unary call. Rejects with StatusError. */
  unary(path: string, request: Buffer, timeoutMs: number): Promise<Buffer>;
  /** Flushes buffered output now, instead of in a later microtask. */
  flush(): void;
  /** Stops accepting calls, and closes the connection once the in-flight calls have completed. */
  finish(): void;
  /** Cancels all calls and closes the connection. */
  close(): void;
}
