/**
 * Sends encoded gRPC requests with the HTTP/2 client of `@quorate/rpc`. Unlike `Client`, it neither
 * retries calls nor decodes responses, which leaves more CPU time for the servers under test.
 */
import { silentLogger } from '@quorate/base';
import { systemClock } from '@quorate/client/internal';
import { Status } from '@quorate/proto';
import {
  connectH2,
  h2ClientContexts,
  h2ConnectOptions,
  type RpcCallOptions,
  type RpcConnection,
  type SecureOptions,
} from '@quorate/rpc/client';
import { type Certificate, tlsOptionsOf } from '../servers/certificate.ts';

/** The credentials with which a caller authenticates. */
export interface Credentials {
  /** Auth token sent with every call. */
  readonly token?: string | undefined;
  /** Enables TLS. The client and the server share this certificate. */
  readonly certificate?: Certificate | undefined;
}

export type OnResponse = (succeeded: boolean) => void;
/** Sends the next request of one caller. */
export type Caller = (onResponse: OnResponse) => void;

/** A server is suspended between its turns, so neither connecting nor a ping may time out. */
const timeoutMs = 3_600_000;
const receiveBytesMax = 2 ** 30;

export class Connection {
  readonly #rpc: RpcConnection;
  readonly #options: RpcCallOptions;

  private constructor(rpc: RpcConnection, token: string | undefined) {
    this.#rpc = rpc;
    this.#options = token === undefined ? {} : { metadata: { token } };
  }

  /** Resolves once the server has responded. */
  static open(endpoint: string, { token, certificate }: Credentials = {}): Promise<Connection> {
    const [host, port] = endpoint.split(':') as [string, string];
    return new Promise((resolve, reject) => {
      const rpc = connectH2({
        host,
        port: Number(port),
        tls: certificate && secureOptions(certificate),
        clock: systemClock,
        logger: silentLogger,
        receiveBytesMax,
        keepalive: { intervalMs: timeoutMs, timeoutMs },
        connectTimeoutMs: timeoutMs,
        onReady: () => resolve(new Connection(rpc, token)),
        onClosed: (reason) => reject(new Error(`cannot connect to ${endpoint}: ${reason}`)),
      });
    });
  }

  get isClosed(): boolean {
    return this.#rpc.isClosed;
  }

  /** Sends a request, and discards its response. */
  call(path: string, request: Buffer, onResponse: OnResponse): void {
    this.#rpc.openWithRequest(
      path,
      request,
      { onMessage: ignore, onEnd: ({ code }) => onResponse(code === Status.OK) },
      this.#options,
    );
  }

  /** Sends a request, and resolves with the last message of its response. Rejects if the call fails. */
  request(path: string, request: Buffer): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      let last: Buffer;
      this.#rpc.openWithRequest(
        path,
        request,
        {
          onMessage: (message) => (last = message),
          onEnd: ({ code, message }) =>
            code === Status.OK ? resolve(last) : reject(new Error(`${path} failed: ${message}`)),
        },
        this.#options,
      );
    });
  }

  /** Sends a request on a stream that stays open. Resolves on the first response, and discards all. */
  subscribe(path: string, request: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      const onMessage = (): void => resolve();
      this.#rpc
        .open(
          path,
          { onMessage, onEnd: ({ message }) => reject(new Error(`${path} failed: ${message}`)) },
          this.#options,
        )
        .send(request);
    });
  }

  close(): void {
    this.#rpc.close();
  }
}

function secureOptions(certificate: Certificate): SecureOptions {
  const secureContext = h2ClientContexts(tlsOptionsOf(certificate))();
  return { connectOptions: (host) => h2ConnectOptions(host, { verifies: true, serverName: undefined, secureContext }) };
}

function ignore(): void {}
