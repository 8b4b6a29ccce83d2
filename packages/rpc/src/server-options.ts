/**
 * gRPC server options and their defaults. The server does not listen itself: a Port accepts
 * connections and hands over those that use HTTP/2.
 */
import type { Socket } from 'node:net';
import type { Clock, Counter, Logger } from '@quorate/base';
import type { ByteBudget } from './budget/byte-budget.ts';
import type { RpcStatus } from './error-status.ts';
import type { HttpListener } from './http.ts';

/** Allowance for gRPC overhead on top of the maximum request size: 512 KiB, as in etcd. */
export const requestOverheadBytes: number = 512 * 1024;

/** Keepalive and ping enforcement options. The defaults match etcd. */
export interface KeepaliveOptions {
  /**
   * `--grpc-keepalive-min-time`: clients that ping more often are disconnected with too_many_pings.
   * 0 allows any rate.
   */
  readonly minTimeMs: number;
  /** `--grpc-keepalive-interval`: idle time before the server sends a ping. 0 disables pings. */
  readonly intervalMs: number;
  /** `--grpc-keepalive-timeout`: time to wait after a ping before closing the connection. */
  readonly timeoutMs: number;
}

/** A call whose headers have arrived, before any of its body is read. */
export interface IncomingCall {
  readonly path: string;
  /** Remote address as `host:port`. */
  readonly peer: string;
  /** Identifies the connection; not to be read or written. */
  readonly socket: Socket;
  /** Whether its messages may be compressed. */
  readonly isCompressed: boolean;
  /** Streams that are already open on the connection. */
  readonly openStreams: number;
}

/** Rejects or accepts a call. */
export type Admission =
  | { readonly rejection: RpcStatus }
  | {
      readonly rejection?: undefined;
      /** The call's own limit on the size of messages. */
      readonly receiveBytesMax?: number;
      /** The budget of its connection from now on, unless that already has one. */
      readonly budget?: ByteBudget | undefined;
    };

export interface ServeOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * Maximum request size, both compressed and decompressed. As in etcd, this is
   * `--max-request-bytes` plus {@link requestOverheadBytes}.
   */
  readonly receiveBytesMax: number;
  /**
   * Decides on each call at its headers. The body of a rejected call is discarded without being
   * buffered or decompressed. Default: accepts all.
   */
  readonly admit?: (call: IncomingCall) => Admission;
  /** Limits the requests in flight and the unsent responses. Default: no limit. */
  readonly budget?: ByteBudget | undefined;
  /** Whether the callers are embedded handles, whose calls are never rejected for overload. */
  readonly isEmbedded?: boolean;
  /** `--max-concurrent-streams`: maximum number of open streams per connection. */
  readonly maxConcurrentStreams: number;
  readonly keepalive: KeepaliveOptions;
  /**
   * Time allowed for the HTTP/2 handshake (preface and SETTINGS) before the connection is closed.
   */
  readonly handshakeTimeoutMs: number;
  /**
   * Byte counters for request and response messages, such as
   * `etcd_network_client_grpc_received_bytes_total`.
   */
  readonly bytesReceived?: Counter;
  readonly bytesSent?: Counter;
}

/** The options that apply to each call, for servers that manage their own connections. */
export type CallSettings = Pick<
  ServeOptions,
  'clock' | 'logger' | 'receiveBytesMax' | 'budget' | 'bytesReceived' | 'bytesSent'
>;

/** etcd's defaults for a client port. */
export const serveDefaults: Omit<ServeOptions, 'clock' | 'logger'> = {
  receiveBytesMax: 1_572_864 + requestOverheadBytes,
  maxConcurrentStreams: 0xffff_ffff,
  keepalive: { minTimeMs: 5_000, intervalMs: 7_200_000, timeoutMs: 20_000 },
  handshakeTimeoutMs: 10_000,
};

export interface RpcTransport {
  /**
   * Serves an HTTP/2 connection. `head` holds the bytes already read from it. `http` handles plain
   * HTTP requests, which are rejected without it.
   */
  attach(socket: Socket, head: Buffer, http?: HttpListener): void;
  /**
   * Stops accepting calls, and waits up to `limitMs` for in-flight calls and connections to finish.
   * Resolves to false on timeout.
   */
  drain(limitMs: number): Promise<boolean>;
  /** Closes all connections immediately. */
  close(): void;
}
