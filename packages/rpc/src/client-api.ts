/**
 * The interface of gRPC connections and their calls, at the client's end. A connection is used
 * until it breaks and then replaced by its owner, who knows where else to try and how long to wait.
 */
import type { Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type { Clock, Logger } from '@quorate/base';
import type { RpcStatus } from './error-status.ts';

/** Makes connections secure. */
export interface SecureOptions {
  /** For `tls.connect`, to `host`, which the other end's certificate must name. */
  connectOptions(host: string): ConnectionOptions;
}

/** A connection that its owner's calls still wait for. */
export interface NewConnection {
  /** To tell connections apart; not to be read or written. */
  readonly socket: Socket;
  /**
   * A call that goes before those of the owner; see {@link RpcConnection.unary}. It has its own
   * limit on the response, because the server is not authenticated yet.
   */
  unary(
    path: string,
    request: Buffer,
    limits: { readonly timeoutMs: number; readonly receiveBytesMax: number },
  ): Promise<Buffer>;
}

export interface ConnectOptions {
  /** A name, an address, or the path of a socket file. */
  readonly host: string;
  /** 0 for a socket file. */
  readonly port: number;
  /** The address of this machine to connect from; undefined: the system chooses. */
  readonly localAddress?: string | undefined;
  /** Makes the connection secure; undefined: it is not. */
  readonly tls?: SecureOptions | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Largest message taken. */
  readonly receiveBytesMax: number;
  /**
   * A connection on which nothing was read for the interval is pinged, and closed when nothing is
   * read for the time-out after.
   */
  readonly keepalive: { readonly intervalMs: number; readonly timeoutMs: number };
  /** A server that has not greeted us by then is given up. */
  readonly connectTimeoutMs: number;
  /**
   * A connection without calls is not pinged, since servers forbid that, and lets the process end.
   * Timers of the clock must not keep the process alive either.
   */
  readonly sleepsWhenIdle?: boolean;
  /** The server has greeted us: what is sent from now on leaves at once. */
  readonly onReady?: () => void;
  /**
   * Called once the server has greeted us. Calls wait until it resolves; when it rejects, the
   * connection fails with the error's message.
   */
  readonly prepare?: ((connection: NewConnection) => Promise<void>) | undefined;
  /**
   * The server ends the connection because it is pinged too often: the next one should be pinged
   * half as often (gRFC A8).
   */
  readonly onTooManyPings?: () => void;
  /**
   * No call can be opened any more, for the reason given; `error` is the socket's. Calls under way
   * may go on.
   */
  readonly onClosed?: (reason: string, error: Error | undefined) => void;
}

/**
 * How a call came to its end.
 *
 * - `answered`: the status is the server's
 * - `untouched`: the server has not looked at the call and never will
 * - `lost`: the connection broke; the server may have done anything
 * - `ended`: by the server without a status, or by this side
 */
export type CallEnd = 'answered' | 'untouched' | 'lost' | 'ended';

/** Receives the messages and the end of a call. */
export interface CallListener {
  /**
   * One message, never written to again. A DecodeError ends the call; anything else thrown here
   * ends the process.
   */
  onMessage(message: Buffer): void;
  /** The call is over, whoever ended it; called once, after everything else. */
  onEnd(status: RpcStatus, end: CallEnd): void;
  /** {@link RpcCall.queuedBytes} fell, after a `send` that answered false. */
  onDrain?(): void;
}

/** Settings sent before the messages of a call. */
export interface CallTerms {
  /** The call ends with DEADLINE_EXCEEDED then. */
  readonly timeoutMs?: number | undefined;
  /**
   * Names in lower case, values in printable ASCII. Not changed after the call: the same object is
   * taken for the same metadata.
   */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

/** A call under way. */
export interface RpcCall {
  /**
   * Sends a message, as far as windows and socket allow, the rest later. False means: wait for
   * `onDrain` before more.
   */
  send(message: Buffer): boolean;
  /** Bytes sent that wait for a window or for the socket. */
  readonly queuedBytes: number;
  /**
   * Stops and resumes reading; no message is delivered in between, and the server may send no more
   * than a window.
   */
  pause(): void;
  resume(): void;
  /** Nothing more will be sent. */
  end(): void;
  /** Ends the call on both sides, with CANCELLED. */
  cancel(): void;
}

/** A connection to a server. It connects by itself; what is sent before it has waits. */
export interface RpcConnection {
  /** No call can be opened any more: it broke, was closed, or the server is going away. */
  readonly isClosed: boolean;
  /**
   * Opens a call to `path`, of any shape. One that cannot be made ends with UNAVAILABLE, after this
   * has returned; one more than the server allows waits until another has ended.
   */
  open(path: string, listener: CallListener, terms?: CallTerms): RpcCall;
  /** The same with a single request, which leaves in one piece with the beginning and the end. */
  ask(path: string, request: Buffer, listener: CallListener, terms?: CallTerms): RpcCall;
  /** One request, one answer. Rejects with StatusError. */
  unary(path: string, request: Buffer, timeoutMs: number): Promise<Buffer>;
  /** Writes what was sent, which otherwise happens when the microtasks of this turn are done. */
  flush(): void;
  /** Takes no more calls, and closes when those under way have ended. */
  finish(): void;
  /** Ends every call with CANCELLED, and the connection. */
  close(): void;
}
