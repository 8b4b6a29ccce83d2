/**
 * The interface between services and transports (HTTP/2 or in-process). Unary handlers respond
 * through a Reply instead of returning a promise, which avoids a promise chain per put. A handler
 * must call exactly one Reply method exactly once, synchronously or later.
 */
import type { Socket } from 'node:net';
import type { Codec, RequestCodec } from '@quorate/proto';
import type { ResponseMemory } from './budget/call-memory.ts';

/**
 * Request metadata. Names are lowercase, the first value wins, and binary (`-bin`) values are
 * base64.
 */
export interface Metadata {
  get(name: string): string | undefined;
}

/** An in-flight call on the server. */
export interface ServerCall {
  /** The method path, such as `/etcdserverpb.KV/Put`. */
  readonly path: string;
  readonly metadata: Metadata;
  /** Remote address as `host:port`, for logs. */
  readonly peer: string;
  /** Common name of the verified client certificate, or undefined if none was required. */
  readonly commonName: string | undefined;
  /**
   * Identifies the connection, and is undefined for transports without one. Do not read from or
   * write to it.
   */
  readonly socket?: Socket | undefined;
  /** The same value for all calls of one connection, on every transport. Writes keep their order within it. */
  readonly connection?: unknown;
  /**
   * The caller's timeout (grpc-timeout) at the start of the call, or undefined if it has no
   * deadline.
   */
  readonly timeoutMs: number | undefined;
  /** Reserves the memory of responses. Undefined without a memory limit. */
  readonly memory?: ResponseMemory | undefined;
  /** Whether the caller canceled or the deadline passed. Responses are then discarded. */
  readonly cancelled: boolean;
  /**
   * Calls `fn` once if the call is canceled before the handler completes it, or immediately if it
   * already was. A handler exception or a malformed request also cancels the call, so release
   * per-call resources here.
   */
  onCancel(fn: () => void): void;
  /**
   * Sets response metadata with a lowercase name. It is ignored once the headers have been sent.
   */
  setHeader(name: string, value: string): void;
  /** Sets trailing metadata, which is sent with the status. */
  setTrailer(name: string, value: string): void;
}

/** Receives the response of a unary or client-streaming handler. */
export interface Reply<Res> {
  /**
   * True for in-process transports, where passing an unencoded message to {@link ok} is cheapest.
   * Defaults to false.
   */
  readonly takesMessages?: boolean;
  ok(response: Res): void;
  /** Responds with a pre-encoded message. */
  encoded(bytes: Buffer): void;
  /**
   * Responds with a pre-encoded message in pieces, if it is too large to concatenate without
   * blocking the event loop. The reply takes the ArrayBuffer of a sole piece, and of any piece that
   * fills more than half of it, so the caller must not use them again.
   */
  pieces(pieces: readonly Buffer[]): void;
  /**
   * Fails the call. KvError and StatusError keep their status and message. Other errors are logged
   * and become UNKNOWN. A FatalError is rethrown and terminates the process.
   */
  fail(error: unknown): void;
}

/** The response stream of a streaming call. */
export interface ServerStream<Res> {
  /**
   * Sends a response, unless the call is canceled. If it returns false, the response was still
   * queued, but wait for onDrain before sending more.
   */
  send(response: Res): boolean;
  sendEncoded(bytes: Buffer): boolean;
  /**
   * Calls `fn` whenever sending can resume after `send` returned false, but never after
   * cancellation.
   */
  onDrain(fn: () => void): void;
  /** Bytes queued but not yet written to the network. */
  readonly queuedBytes: number;
  /** Sends the response headers now, instead of with the first message. */
  sendHeaders(): void;
  /** Ends the stream with status OK after the queued responses. */
  end(): void;
  /** Ends the stream with an error after the queued responses. See {@link Reply.fail}. */
  fail(error: unknown): void;
}

/**
 * The request stream of a streaming call. The handler must register its callbacks synchronously.
 */
export interface ClientStream<Req> {
  onMessage(fn: (request: Req) => void): void;
  /** Calls `fn` when the client half-closes the stream. */
  onEnd(fn: () => void): void;
  /** Pauses message delivery until `resume`. */
  pause(): void;
  resume(): void;
}

export type UnaryHandler<Req, Res> = (request: Req, call: ServerCall, reply: Reply<Res>) => void;
export type ServerStreamHandler<Req, Res> = (request: Req, call: ServerCall, stream: ServerStream<Res>) => void;
export type ClientStreamHandler<Req, Res> = (requests: ClientStream<Req>, call: ServerCall, reply: Reply<Res>) => void;
export type BidiHandler<Req, Res> = (requests: ClientStream<Req>, call: ServerCall, stream: ServerStream<Res>) => void;

/** A method with its codecs and a handler that matches its streaming type. */
export type ServiceMethod =
  | MethodOf<'unary', UnaryHandler<never, never>>
  | MethodOf<'serverStream', ServerStreamHandler<never, never>>
  | MethodOf<'clientStream', ClientStreamHandler<never, never>>
  | MethodOf<'bidi', BidiHandler<never, never>>;

/** The four types of RPC. */
export type MethodKind = ServiceMethod['kind'];

interface MethodOf<Kind extends string, Handler> {
  readonly kind: Kind;
  readonly path: string;
  readonly request: RequestCodec<unknown>;
  readonly response: Codec<unknown>;
  readonly handler: Handler;
}
