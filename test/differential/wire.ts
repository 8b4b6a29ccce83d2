/**
 * Raw gRPC transports without retries or validation, so that a test sees exactly what the server
 * sent and can send what no client library would. One transport uses node:http2 and shares no code
 * with kvd. The other uses our HTTP/2 client and needs a third of the CPU time.
 */
import { type ClientHttp2Session, type ClientHttp2Stream, connect, type IncomingHttpHeaders } from 'node:http2';
import { silentLogger } from '@quorate/base';
import { systemClock } from '@quorate/client/internal';
import { Status } from '@quorate/proto';
import { connectH2, type RpcConnection } from '@quorate/rpc/client';

/** The final status of a call. */
interface Ending {
  readonly code: number;
  readonly message: string;
}

/** The result of a unary call. A failed call has no body. */
export interface Result extends Ending {
  readonly body: Buffer | undefined;
}

const callLimitMs = 20_000;
/** Window size, large enough that flow control has no effect. */
const windowBytes = 64 * 1024 * 1024;
const prefixBytes = 5;

/** A connection that is reopened if the server closes it. */
export interface Wire {
  /** Never rejects: a broken connection is reported as a status. */
  unary(path: string, message: Buffer): Promise<Result>;
  stream(path: string, listener: WireListener): WireStream;
  close(): void;
}

/** Connects to `127.0.0.1:<port>`. */
export type Connect = (endpoint: string) => Wire;

export interface WireListener {
  readonly onMessage: (message: Buffer) => void;
  /** Called once, when the call finishes. */
  readonly onEnd: (ending: Ending) => void;
}

/** A unary or streaming call. */
export interface WireStream {
  /** Sends one message. */
  write(message: Buffer): void;
  end(): void;
}

/** A transport built on our client's HTTP/2 implementation. */
export class OwnWire implements Wire {
  readonly #endpoint: string;
  /** Metadata sent with every call. */
  readonly #metadata: Readonly<Record<string, string>>;
  #connection: RpcConnection | undefined;

  constructor(endpoint: string, metadata: Readonly<Record<string, string>> = {}) {
    this.#endpoint = endpoint;
    this.#metadata = metadata;
  }

  unary(path: string, message: Buffer): Promise<Result> {
    return new Promise((resolve) => {
      let body: Buffer | undefined;
      const onMessage = (bytes: Buffer): void => {
        body = bytes;
      };
      const onEnd = ({ code, message: text }: Ending): void =>
        resolve({ code, message: text, body: code === Status.OK ? body : undefined });
      const terms = { timeoutMs: callLimitMs, metadata: this.#metadata };
      this.#connected().openWithRequest(path, message, { onMessage, onEnd }, terms);
    });
  }

  stream(path: string, listener: WireListener): WireStream {
    const { onMessage, onEnd } = listener;
    const ended = ({ code, message }: Ending): void => onEnd({ code, message });
    const call = this.#connected().open(path, { onMessage, onEnd: ended }, { metadata: this.#metadata });
    return { write: (message) => void call.send(message), end: () => call.end() };
  }

  close(): void {
    this.#connection?.close();
  }

  #connected(): RpcConnection {
    if (this.#connection?.isClosed !== false) {
      const [host, port] = this.#endpoint.split(':') as [string, string];
      this.#connection = connectH2({
        host,
        port: Number(port),
        clock: systemClock,
        logger: silentLogger,
        receiveBytesMax: windowBytes,
        keepalive: { intervalMs: callLimitMs, timeoutMs: callLimitMs },
        connectTimeoutMs: callLimitMs,
      });
    }
    return this.#connection;
  }
}

/** A transport built on node:http2. */
export class NodeWire implements Wire {
  readonly #endpoint: string;
  #session: ClientHttp2Session;

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
    this.#session = this.#connect();
  }

  unary(path: string, message: Buffer): Promise<Result> {
    return new Promise((resolve) => {
      let body: Buffer | undefined;
      const listener: WireListener = {
        onMessage: (bytes) => {
          body = bytes;
        },
        onEnd: (ending) => {
          clearTimeout(limit);
          resolve({ ...ending, body: ending.code === Status.OK ? body : undefined });
        },
      };
      const call = this.stream(path, listener);
      const limit = setTimeout(() => call.fail(`no response within ${callLimitMs} ms`), callLimitMs);
      call.write(message);
      call.end();
    });
  }

  stream(path: string, listener: WireListener): NodeStream {
    if (this.#session.closed || this.#session.destroyed) this.#session = this.#connect();
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' };
    return new NodeStream(this.#session.request(headers), listener);
  }

  close(): void {
    this.#session.destroy();
  }

  #connect(): ClientHttp2Session {
    const session = connect(`http://${this.#endpoint}`, { settings: { initialWindowSize: windowBytes } });
    session.on('connect', () => session.setLocalWindowSize(windowBytes));
    session.on('error', () => {
      // Each call on the session reports the failure itself.
    });
    return session;
  }
}

class NodeStream implements WireStream {
  readonly #stream: ClientHttp2Stream;
  readonly #listener: WireListener;
  #received: Buffer = Buffer.alloc(0);
  #status: Ending | undefined;
  #ended = false;

  constructor(stream: ClientHttp2Stream, listener: WireListener) {
    this.#listener = listener;
    this.#stream = stream;
    this.#stream.on('response', (fields) => this.#takeStatus(fields));
    this.#stream.on('trailers', (fields) => this.#takeStatus(fields));
    this.#stream.on('data', (chunk: Buffer) => this.#take(chunk));
    this.#stream.on('error', (error) => this.fail(`transport: ${error.message}`));
    this.#stream.on('close', () =>
      this.#finish({ code: Status.UNKNOWN, message: 'transport: closed without a status' }),
    );
  }

  write(message: Buffer): void {
    const prefix = Buffer.alloc(prefixBytes);
    prefix.writeUInt32BE(message.length, 1);
    if (!this.#stream.destroyed) this.#stream.write(Buffer.concat([prefix, message]));
  }

  end(): void {
    this.#stream.end();
  }

  /** Aborts the call locally with the given message. */
  fail(message: string): void {
    this.#finish({ code: Status.UNKNOWN, message });
    this.#stream.close(8);
  }

  #takeStatus(fields: IncomingHttpHeaders): void {
    const code = fields['grpc-status'];
    if (typeof code !== 'string') return;
    const message = fields['grpc-message'];
    this.#status = { code: Number(code), message: typeof message === 'string' ? decodeURIComponent(message) : '' };
  }

  #take(chunk: Buffer): void {
    this.#received = this.#received.length === 0 ? chunk : Buffer.concat([this.#received, chunk]);
    while (this.#received.length >= prefixBytes) {
      const end = prefixBytes + this.#received.readUInt32BE(1);
      if (this.#received.length < end) return;
      if (!this.#ended) this.#listener.onMessage(this.#received.subarray(prefixBytes, end));
      this.#received = this.#received.subarray(end);
    }
  }

  #finish(otherwise: Ending): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#listener.onEnd(this.#status ?? otherwise);
  }
}
