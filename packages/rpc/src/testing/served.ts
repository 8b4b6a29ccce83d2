/** Test support: a running server, a grpc-js client, clocks and an in-memory logger. */
import { type CallOptions, Client, credentials, type Metadata, type ServiceError } from '@grpc/grpc-js';
import type { LogFields, Logger } from '@quorate/base';
import { realClock, ManualClock as StandingClock } from '@quorate/base/testing';
import { type H2Limits, h2Limits } from '../h2/connection-limits.ts';
import { serveH2 } from '../h2/grpc-server.ts';
import { Port } from '../port.ts';
import { type RpcTransport, type ServeOptions, serveDefaults } from '../server-options.ts';
import type { ServiceMethod } from '../service.ts';
import type { TlsSettings } from '../tls/settings.ts';

/**
 * A clock that only advances when the test tells it to. `soon` uses the real event loop, as sockets
 * do.
 */
export class ManualClock extends StandingClock {
  override soon(fn: () => void): void {
    setImmediate(fn);
  }
}

export { realClock };

export interface LogLine {
  readonly level: string;
  readonly message: string;
  readonly facts: LogFields | undefined;
}

export class MemoryLogger implements Logger {
  readonly lines: LogLine[] = [];
  debug(message: string, facts?: LogFields): void {
    this.lines.push({ level: 'debug', message, facts });
  }
  info(message: string, facts?: LogFields): void {
    this.lines.push({ level: 'info', message, facts });
  }
  warn(message: string, facts?: LogFields): void {
    this.lines.push({ level: 'warn', message, facts });
  }
  error(message: string, facts?: LogFields): void {
    this.lines.push({ level: 'error', message, facts });
  }
  with(): Logger {
    return this;
  }
}

/**
 * A port that serves `methods`, in plaintext by default, and responds to plain HTTP with 'plain
 * <url>'.
 */
export class Served {
  readonly transport: RpcTransport;
  readonly logger: MemoryLogger;
  readonly #port: Port;
  readonly #clients: Client[] = [];

  static async open(
    methods: readonly ServiceMethod[],
    options: Partial<ServeOptions> = {},
    limits: H2Limits = h2Limits,
    tls?: TlsSettings,
  ): Promise<Served> {
    const logger = new MemoryLogger();
    const transport = serveH2(methods, { ...serveDefaults, clock: realClock, logger, ...options }, limits);
    const port = await Port.listen({
      host: '127.0.0.1',
      port: 0,
      clock: realClock,
      logger,
      firstBytesTimeoutMs: options.handshakeTimeoutMs ?? serveDefaults.handshakeTimeoutMs,
      tls,
    });
    port.serve({ rpc: transport, http: (request, response) => response.end(`plain ${request.url}`) });
    return new Served(transport, port, logger);
  }

  private constructor(transport: RpcTransport, port: Port, logger: MemoryLogger) {
    this.transport = transport;
    this.#port = port;
    this.logger = logger;
  }

  get port(): number {
    return this.#port.number;
  }

  client(options: Record<string, unknown> = {}): Client {
    const client = new Client(`127.0.0.1:${this.port}`, credentials.createInsecure(), {
      'grpc.max_receive_message_length': -1,
      'grpc.max_send_message_length': -1,
      'grpc.use_local_subchannel_pool': 1,
      ...options,
    });
    this.#clients.push(client);
    return client;
  }

  stopListening(): Promise<void> {
    return this.#port.close(1_000);
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    this.transport.close();
    await this.#port.close(100);
  }
}

const same = (bytes: Buffer): Buffer => bytes;

/** Makes a unary call with raw bytes. */
export function callUnary(
  client: Client,
  path: string,
  request: Buffer,
  metadata?: Metadata,
  options: CallOptions = {},
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const done = (error: ServiceError | null, response?: Buffer): void => {
      if (error !== null) reject(error);
      else resolve(response as Buffer);
    };
    if (metadata === undefined) client.makeUnaryRequest(path, same, same, request, options, done);
    else client.makeUnaryRequest(path, same, same, request, metadata, options, done);
  });
}
