/**
 * A TCP port or Unix socket that serves both gRPC and plain HTTP. Without TLS, the protocol is
 * detected from the first bytes: no HTTP/1.1 request starts with the preface "PRI * HTTP/2.0". The
 * bytes read for detection are passed on. With TLS, ALPN selects the protocol.
 *
 * An http.Server owns the listening socket and serves HTTP/1.1, so that its header timeouts apply.
 * This module intercepts its connections.
 */
import { once } from 'node:events';
import { lstat, stat, unlink } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import { type AddressInfo, connect, type ListenOptions, type Socket } from 'node:net';
import { platform } from 'node:os';
import { dirname } from 'node:path';
import { type Clock, type Counter, Deferred, type Logger } from '@quorate/base';
import { clientReserve, DescriptorGuard } from './descriptor-guard.ts';
import { h2Limits } from './h2/connection-limits.ts';
import { serveH2 } from './h2/grpc-server.ts';
import { HostNames } from './host-names.ts';
import { type HttpListener, notFound, type WebSocketListener } from './http.ts';
import { ListenError } from './listen-error.ts';
import { type RpcTransport, serveDefaults } from './server-options.ts';
import type { TlsSettings } from './tls/settings.ts';
import { TlsAcceptor } from './tls/tls-acceptor.ts';

const preface = Buffer.from('PRI * HTTP/2.0', 'latin1');

/** Maximum number of connections queued before {@link Port.serve}. Further ones are closed. */
const waitingMax = 1_024;
/** Idle time before TCP keepalive probes start, as in etcd. */
const tcpKeepaliveMs = 30_000;
/**
 * The listen backlog, which the kernel caps at net.core.somaxconn. The Node.js default of 511 drops
 * connections when thousands arrive at once.
 */
const acceptQueueMax = 65_535;
/** Error codes from binding an IPv6 address on a host without IPv6. */
const ipv6MissingCodes: readonly unknown[] = ['EAFNOSUPPORT', 'EADDRNOTAVAIL'];

export interface PortOptions {
  /** Hostname or address to listen on. As in Go, the IPv4 address of a hostname is preferred. */
  readonly host: string;
  /** Port number, or 0 to pick a free port. */
  readonly port: number;
  /** A Unix socket to listen on, instead of host and port. */
  readonly path?: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Timeout for protocol detection, the TLS handshake and HTTP/1.1 request headers. */
  readonly firstBytesTimeoutMs?: number;
  /** Enables TLS. The default is plaintext. */
  readonly tls?: TlsSettings | undefined;
  /**
   * Number of file descriptors that this port's connections cannot use. Defaults to
   * {@link clientReserve}.
   */
  readonly descriptorReserve?: number;
  /** Counts connections refused to protect the descriptor reserve. */
  readonly refused?: Counter;
}

/** The services behind a port. */
export interface PortServices {
  /** Handles HTTP/2 connections. Without it, the port serves no gRPC. */
  readonly rpc?: Pick<RpcTransport, 'attach'>;
  /** Handles plain HTTP requests over HTTP/1.1 and HTTP/2. Without it, they receive 404. */
  readonly http?: HttpListener;
  /** Handles WebSocket upgrades. Without it, they are treated as ordinary requests. */
  readonly webSocket?: WebSocketListener | undefined;
}

/** Maximum length of a socket path (unix(7)). Node.js silently truncates longer ones. */
const pathBytesMax = { linux: 107, others: 103 };

/** A listening port. */
export class Port {
  readonly #options: PortOptions;
  readonly #server: Server;
  readonly #serveHttp1: (socket: Socket) => void;
  readonly #sniffing = new Set<Socket>();
  /** Upgraded connections, which the HTTP server no longer tracks. */
  readonly #webSockets = new Set<Socket>();
  /** Connections accepted before {@link Port.serve}. */
  #waiting: Socket[] = [];
  #number = 0;
  #services: PortServices | undefined;
  /** Serves plain HTTP/2 on a port without gRPC. */
  #ownTransport: RpcTransport | undefined;
  readonly #firstBytesTimeoutMs: number;
  readonly #tls: TlsAcceptor | undefined;
  readonly #descriptors: DescriptorGuard;
  readonly #closed = new Deferred<void>();

  /**
   * Opens a port. Connections are accepted immediately and queued until {@link serve}. Rejects with
   * ListenError, or with TlsError if the certificates are unusable.
   */
  static async listen(options: PortOptions): Promise<Port> {
    const port = new Port(options);
    await port.#listen();
    port.#number = (port.#server.address() as AddressInfo).port;
    return port;
  }

  private constructor(options: PortOptions) {
    this.#options = options;
    this.#firstBytesTimeoutMs = options.firstBytesTimeoutMs ?? 10_000;
    this.#descriptors = new DescriptorGuard({ ...options, reserve: options.descriptorReserve ?? clientReserve });
    this.#server = createServer({
      ...upgradesOnly((request) => isWebSocket(request) && this.#services?.webSocket !== undefined),
      maxHeaderSize: h2Limits.headerListBytesMax,
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: tcpKeepaliveMs,
      headersTimeout: this.#firstBytesTimeoutMs,
      // The request body of a watch can stay open indefinitely.
      requestTimeout: 0,
      // As in Go, keep idle connections open. Closing them races with new requests.
      keepAliveTimeout: 0,
      connectionsCheckingInterval: Math.min(5_000, this.#firstBytesTimeoutMs),
    });
    this.#tls =
      options.tls === undefined
        ? undefined
        : new TlsAcceptor({
            settings: options.tls,
            logger: options.logger,
            handshakeTimeoutMs: this.#firstBytesTimeoutMs,
            onSecure: (socket) =>
              this.#handOver(socket, socket.alpnProtocol === 'h2' ? 'http2' : 'http1', Buffer.alloc(0)),
          });
    const [serveHttp1] = this.#server.listeners('connection') as ((socket: Socket) => void)[];
    this.#serveHttp1 = (socket) => serveHttp1?.call(this.#server, socket);
    this.#server.removeAllListeners('connection');
    this.#server.on('connection', (socket) => this.#accept(socket));
    this.#server.on('close', () => this.#closed.resolve());
  }

  /** The bound port number, which is useful when listening on port 0. Closing does not reset it. */
  get number(): number {
    return this.#number;
  }

  /** Starts serving queued and future connections. Call it only once. */
  serve(services: PortServices): void {
    this.#services = services;
    const { clock, logger } = this.#options;
    if (services.rpc === undefined) this.#ownTransport = serveH2([], { ...serveDefaults, clock, logger });
    this.#server.on('request', (_request, response) => {
      // On close, Node.js only closes connections that are already idle.
      response.once('close', () => {
        if (!this.#server.listening) this.#server.closeIdleConnections();
      });
    });
    this.#server.on('request', services.http ?? notFound);
    const { webSocket } = services;
    if (webSocket !== undefined) {
      this.#server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
        if (!isWebSocket(request)) {
          this.#serveWithoutUpgrade(request, socket, head);
          return;
        }
        this.#webSockets.add(socket);
        socket.on('close', () => this.#webSockets.delete(socket));
        webSocket(request, socket, head);
      });
    }
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const socket of waiting) this.#begin(socket);
  }

  /**
   * Stops listening immediately, and gives HTTP/1.1 requests and WebSockets `limitMs` to finish.
   * The gRPC transport owns its connections: drain or close it too, or this never resolves.
   */
  async close(limitMs: number): Promise<void> {
    this.#server.close();
    for (const socket of [...this.#sniffing, ...this.#waiting]) socket.destroy();
    this.#tls?.close();
    this.#server.closeIdleConnections();
    const limit = this.#options.clock.after(limitMs, () => {
      this.#server.closeAllConnections();
      for (const socket of this.#webSockets) socket.destroy();
    });
    if ((await this.#ownTransport?.drain(limitMs)) === false) this.#ownTransport?.close();
    await this.#closed.promise;
    limit.cancel();
  }

  /**
   * Serves a request that offers an h2c upgrade over HTTP/1.1. Node.js before 24.9 detaches the
   * connection for any upgrade, so the request is replayed without its upgrade headers.
   */
  #serveWithoutUpgrade(request: IncomingMessage, socket: Socket, head: Buffer): void {
    socket.unshift(Buffer.concat([Buffer.from(plainHead(request), 'latin1'), head]));
    this.#serveHttp1(socket);
    socket.resume();
  }

  async #listen(): Promise<void> {
    const { host, port, path } = this.#options;
    const name = path === undefined ? `tcp ${host.includes(':') ? `[${host}]` : host}:${port}` : `unix ${path}`;
    if (path !== undefined) {
      const problem = await prepareSocketPath(path);
      if (problem !== undefined) throw new ListenError(name, `bind: ${problem}`, undefined);
    }
    // Bun's HTTP server handles all connections itself, including those for gRPC.
    if ('Bun' in globalThis) throw new ListenError(name, 'Bun cannot serve this port; use Node.js', undefined);
    const address = path === undefined ? { host: await resolveHost(host, name), port } : { path };
    await this.#bind(address).catch((error: NodeJS.ErrnoException) => {
      throw new ListenError(name, `bind: ${reasonOf(error)}`, error);
    });
    // Errors such as EMFILE drop the connection but leave the port open.
    this.#server.on('error', (error) => {
      this.#options.logger.error('failed to accept a connection', { address: name, error: error.message });
    });
  }

  /**
   * Binds the server. As in Go, either wildcard address listens on both IPv4 and IPv6 if available.
   */
  async #bind(address: ListenOptions): Promise<void> {
    if (address.host === '0.0.0.0') {
      try {
        await this.#tryToBind({ ...address, host: '::' });
        return;
      } catch (error) {
        if (!ipv6MissingCodes.includes((error as NodeJS.ErrnoException).code)) throw error;
      }
    }
    await this.#tryToBind(address);
  }

  async #tryToBind(address: ListenOptions): Promise<void> {
    const listening = once(this.#server, 'listening');
    // Otherwise node:cluster workers share the port, and clients alternate between their stores.
    this.#server.listen({ ...address, backlog: acceptQueueMax, exclusive: true });
    await listening;
  }

  #accept(socket: Socket): void {
    socket.on('error', () => {
      // The connection was reset. The 'close' event follows.
    });
    if (!this.#descriptors.admits(socket)) socket.destroy();
    else if (this.#services !== undefined) this.#begin(socket);
    else if (this.#waiting.length < waitingMax) this.#waiting.push(socket);
    else socket.destroy();
  }

  #begin(socket: Socket): void {
    if (socket.destroyed) return;
    if (this.#tls === undefined) this.#sniff(socket);
    else this.#tls.accept(socket);
  }

  #sniff(socket: Socket): void {
    this.#sniffing.add(socket);
    let head: Buffer = Buffer.alloc(0);
    const timer = this.#options.clock.after(this.#firstBytesTimeoutMs, () => socket.destroy());
    const stop = (): void => {
      timer.cancel();
      this.#sniffing.delete(socket);
      socket.off('data', onData);
      socket.off('close', stop);
      socket.off('end', onEnd);
    };
    const onEnd = (): void => {
      stop();
      socket.destroy();
    };
    const onData = (data: Buffer): void => {
      head = head.length === 0 ? data : Buffer.concat([head, data]);
      const protocol = protocolOf(head);
      if (protocol === undefined) return;
      stop();
      socket.pause();
      this.#handOver(socket, protocol, head);
    };
    socket.on('close', stop);
    socket.on('end', onEnd);
    socket.on('data', onData);
  }

  #handOver(socket: Socket, protocol: 'http1' | 'http2', head: Buffer): void {
    if (protocol === 'http2') {
      const { rpc = this.#ownTransport, http = notFound } = this.#services!;
      rpc?.attach(socket, head, http);
      return;
    }
    if (head.length > 0) socket.unshift(head);
    this.#serveHttp1(socket);
    socket.resume();
  }
}

/**
 * Returns the server option (Node.js 24.9 and later) that selects which requests emit `upgrade`.
 */
function upgradesOnly(shouldUpgradeCallback: (request: IncomingMessage) => boolean): object {
  return { shouldUpgradeCallback };
}

function isWebSocket(request: IncomingMessage): boolean {
  return request.headers.upgrade?.toLowerCase() === 'websocket';
}

/** Serializes the request line and headers, without the upgrade headers. */
function plainHead({ method, url, httpVersion, rawHeaders }: IncomingMessage): string {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    if (!/^(?:upgrade|http2-settings)$/i.test(rawHeaders[i]!)) lines.push(`${rawHeaders[i]}: ${rawHeaders[i + 1]}`);
  }
  return `${lines.join('\r\n')}\r\n\r\n`;
}

/**
 * Detects the protocol from the first bytes of a connection. Returns undefined if more are needed.
 */
export function protocolOf(head: Buffer): 'http1' | 'http2' | undefined {
  const count = Math.min(head.length, preface.length);
  if (head.compare(preface, 0, count, 0, count) !== 0) return 'http1';
  return count === preface.length ? 'http2' : undefined;
}

/**
 * Removes a stale socket left at `path` by a killed process. Resolves to an error message for
 * problems that Node.js would not report clearly.
 */
export async function prepareSocketPath(
  path: string,
  system: NodeJS.Platform = platform(),
): Promise<string | undefined> {
  if (system === 'win32') return 'Node.js has no Unix sockets on Windows; listen on 127.0.0.1';
  const bytesMax = system === 'linux' ? pathBytesMax.linux : pathBytesMax.others;
  if (Buffer.byteLength(path) > bytesMax) return `the path is longer than ${bytesMax} bytes`;
  // Node.js reports a missing directory as a permission error.
  const directory = await stat(dirname(path)).catch((error: NodeJS.ErrnoException) => error);
  if (directory instanceof Error && directory.code === 'ENOENT') return 'no such file or directory';
  const found = await lstat(path).catch(() => undefined);
  if (found?.isSocket() === true && (await isDead(path))) await unlink(path).catch(() => {});
  return undefined;
}

function isDead(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code === 'ECONNREFUSED'));
    socket.once('connect', () => {
      socket.destroy();
      resolve(false);
    });
  });
}

async function resolveHost(host: string, name: string): Promise<string> {
  try {
    const addresses = await new HostNames().addresses(host);
    const address = addresses.find((candidate) => candidate.family === 4) ?? addresses[0];
    return address?.address ?? host;
  } catch (error) {
    throw new ListenError(name, `lookup ${host}: no such host`, error);
  }
}

function reasonOf(error: NodeJS.ErrnoException): string {
  if (error.code === 'EADDRINUSE') return 'address already in use';
  if (error.code === 'EACCES') return 'permission denied';
  if (error.code === 'EADDRNOTAVAIL') return 'cannot assign requested address';
  return error.message;
}
