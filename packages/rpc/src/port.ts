/**
 * One TCP port, or Unix socket, for gRPC and for plain HTTP, and the errors when it cannot listen;
 * the first bytes of a connection tell the two apart. An HTTP/2 connection begins with the fixed
 * preface "PRI * HTTP/2.0", which no HTTP/1.1 request can begin with; the first byte that differs
 * decides. What was read to find out is handed over to the byte. With TLS, both sides agree on it
 * in the handshake (ALPN) and nothing is guessed.
 *
 * An http.Server owns the listening socket and serves HTTP/1.1 itself, so that its own time-outs
 * for slow headers hold; this file stands between it and its connections.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo, ListenOptions, Socket } from 'node:net';
import type { Clock, Counter, Logger } from '@quorate/base';
import { Deferred } from '@quorate/base';
import { clientReserve, DescriptorGuard } from './descriptor-guard.ts';
import { h2Limits } from './h2/connection-limits.ts';
import { serveH2 } from './h2/grpc-server.ts';
import { HostNames } from './host-names.ts';
import { type HttpListener, noPage, type WebSocketListener } from './http.ts';
import { type RpcTransport, serveDefaults } from './server-options.ts';
import type { TlsSettings } from './tls/settings.ts';
import { TlsAcceptor } from './tls/tls-acceptor.ts';
import { prepareSocketPath } from './unix-socket.ts';

const preface = Buffer.from('PRI * HTTP/2.0', 'latin1');

/** Connections that may wait for {@link Port.serve}; more are closed. */
const waitingMax = 1_024;
/**
 * A connection that is silent for so long is asked by TCP whether its other end is there, as etcd
 * does.
 */
const tcpKeepaliveMs = 30_000;
/**
 * Connections that the kernel may hold until they are accepted; it takes its own limit,
 * net.core.somaxconn, when that is lower. With Node's 511, some are lost when thousands come at
 * once.
 */
const acceptQueueMax = 65_535;
/** Why listening on an IPv6 address fails on a machine without IPv6. */
const ipv6MissingCodes: readonly unknown[] = ['EAFNOSUPPORT', 'EADDRNOTAVAIL'];

export interface PortOptions {
  /** Name or address to listen on; a name listens on its IPv4 address if it has one, as Go does. */
  readonly host: string;
  /** 0 picks a free one. */
  readonly port: number;
  /** A Unix socket to listen on, instead of host and port. */
  readonly path?: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /**
   * A connection that has not shown what it speaks by then is closed; so is one whose HTTP/1.1
   * headers take longer.
   */
  readonly firstBytesTimeoutMs?: number;
  /** Certificates and rules; without them the port is not secure. */
  readonly tls?: TlsSettings | undefined;
  /**
   * File descriptors that connections of this port leave to the rest of the process; default
   * {@link clientReserve}.
   */
  readonly descriptorReserve?: number;
  /** Counts connections that were closed to keep them. */
  readonly refused?: Counter;
}

/** The services behind a port. */
export interface PortServices {
  /** Takes the connections that speak HTTP/2; without it no gRPC is served. */
  readonly rpc?: RpcTransport;
  /**
   * Answers requests that are no gRPC, over either version of HTTP; without it there is no page.
   */
  readonly http?: HttpListener;
  /** Takes WebSockets; without it such requests are answered like others. */
  readonly webSocket?: WebSocketListener | undefined;
}

/** The port could not be opened; the message names the address and the reason. */
export class ListenError extends Error {
  /** `address` begins with the kind of network: `tcp` or `unix`. */
  constructor(address: string, reason: string, cause: unknown) {
    super(`listen ${address}: ${reason}`, { cause });
    this.name = 'ListenError';
  }
}

/** An open port. */
export class Port {
  readonly #options: PortOptions;
  readonly #server: Server;
  readonly #serveHttp1: (socket: Socket) => void;
  readonly #sniffing = new Set<Socket>();
  /** Connections that the HTTP server knows no more. */
  readonly #webSockets = new Set<Socket>();
  /** Connections accepted before {@link Port.serve}. */
  #waiting: Socket[] = [];
  #services: PortServices | undefined;
  /** For HTTP/2 where no gRPC is served. */
  #ownTransport: RpcTransport | undefined;
  readonly #firstBytesTimeoutMs: number;
  readonly #tls: TlsAcceptor | undefined;
  readonly #descriptors: DescriptorGuard;
  readonly #closed = new Deferred<void>();

  /**
   * Opens a port. Connections are accepted from now on, and wait until {@link serve}. Rejects with
   * ListenError, and with TlsError when the certificates cannot be used.
   */
  static async listen(options: PortOptions): Promise<Port> {
    const port = new Port(options);
    await port.#listen();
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
      // A watch may go on sending requests for as long as it lives.
      requestTimeout: 0,
      // As Go's server: who closes idle connections cuts off requests that are just being sent.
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

  /** The port's number, also when 0 was asked for. */
  get number(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Serves the connections that wait and all that come. Call it once. */
  serve(services: PortServices): void {
    this.#services = services;
    const { clock, logger } = this.#options;
    if (services.rpc === undefined) this.#ownTransport = serveH2([], { ...serveDefaults, clock, logger });
    this.#server.on('request', (_request, response) => {
      // Node closes the connections that are idle when the server closes, not those that become so.
      response.once('close', () => {
        if (!this.#server.listening) this.#server.closeIdleConnections();
      });
    });
    this.#server.on('request', services.http ?? noPage);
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
   * Stops to listen at once, lets HTTP/1.1 requests and WebSockets end for `limitMs`, then cuts
   * them off. Connections that went to the transport are the transport's: drain or close it too, or
   * this does not resolve.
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
   * Some clients offer HTTP/2 with their first request and go on with HTTP/1.1 when it is answered
   * there. Node.js before 24.9 gives the connection away before it asks which protocol is meant, so
   * the request is put back without the offer.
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
    // Its HTTP server takes every connection itself, also those of gRPC.
    if ('Bun' in globalThis) throw new ListenError(name, 'Bun cannot serve this port; use Node.js', undefined);
    const place = path === undefined ? { host: await resolveHost(host, name), port } : { path };
    await this.#bind(place).catch((error: NodeJS.ErrnoException) => {
      throw new ListenError(name, `bind: ${reasonOf(error)}`, error);
    });
    // EMFILE and its like: the connection is lost, the port stays.
    this.#server.on('error', (error) => {
      this.#options.logger.error('accepting a connection failed', { address: name, error: error.message });
    });
  }

  /** As in Go, either wildcard address stands for IPv4 and IPv6, where the machine has both. */
  async #bind(place: ListenOptions): Promise<void> {
    if (place.host === '0.0.0.0') {
      try {
        await this.#tryToBind({ ...place, host: '::' });
        return;
      } catch (error) {
        if (!ipv6MissingCodes.includes((error as NodeJS.ErrnoException).code)) throw error;
      }
    }
    await this.#tryToBind(place);
  }

  async #tryToBind(place: ListenOptions): Promise<void> {
    const listening = once(this.#server, 'listening');
    // Otherwise node:cluster workers share the port, and clients alternate between their stores.
    this.#server.listen({ ...place, backlog: acceptQueueMax, exclusive: true });
    await listening;
  }

  #accept(socket: Socket): void {
    socket.on('error', () => {
      // A reset connection; 'close' follows.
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
      const { rpc = this.#ownTransport, http = noPage } = this.#services!;
      rpc?.attach(socket, head, http);
      return;
    }
    if (head.length > 0) socket.unshift(head);
    this.#serveHttp1(socket);
    socket.resume();
  }
}

/** The option of Node.js 24.9 and later that says which connections are given to `upgrade`. */
function upgradesOnly(shouldUpgradeCallback: (request: IncomingMessage) => boolean): object {
  return { shouldUpgradeCallback };
}

function isWebSocket(request: IncomingMessage): boolean {
  return request.headers.upgrade?.toLowerCase() === 'websocket';
}

/** The head of a request without its wish to upgrade. */
function plainHead({ method, url, httpVersion, rawHeaders }: IncomingMessage): string {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    if (!/^(?:upgrade|http2-settings)$/i.test(rawHeaders[i]!)) lines.push(`${rawHeaders[i]}: ${rawHeaders[i + 1]}`);
  }
  return `${lines.join('\r\n')}\r\n\r\n`;
}

/** The protocol of a connection from its first bytes; undefined when more are needed. */
export function protocolOf(head: Buffer): 'http1' | 'http2' | undefined {
  const count = Math.min(head.length, preface.length);
  if (head.compare(preface, 0, count, 0, count) !== 0) return 'http1';
  return count === preface.length ? 'http2' : undefined;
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
