/**
 * Serves a port's HTTP/2 connections with grpc-js instead of the built-in implementation. The port
 * still terminates TLS and serves HTTP/1.1. Connections for plain HTTP/2 go to node:http2.
 */
import type * as Http2 from 'node:http2';
import type { Socket } from 'node:net';
import { format } from 'node:util';
import type * as GrpcJs from '@grpc/grpc-js';
import { Deferred } from '@quorate/base';
import { type HttpListener, notFound } from '../http.ts';
import type { RpcTransport, ServeOptions } from '../server-options.ts';
import type { ServiceMethod } from '../service.ts';
import { classifyConnection } from './first-request.ts';
import { GrpcJsServices } from './services.ts';

/** grpc-js has no equivalent of `admit` or `keepalive.minTimeMs`. */
type GrpcJsOptions = Omit<ServeOptions, 'admit'>;

/** Loads grpc-js, redirects its process-wide log to `options.logger`, and serves `methods`. */
export async function serveGrpcJs(methods: readonly ServiceMethod[], options: GrpcJsOptions): Promise<RpcTransport> {
  const [grpc, http2] = await Promise.all([import('@grpc/grpc-js'), import('node:http2')]);
  // Clients can trigger its messages at will, for example with invalid metadata.
  grpc.setLogger({ error: (...parts: unknown[]) => options.logger.debug('grpc-js', { text: format(...parts) }) });
  return new GrpcJsTransport(grpc, http2, methods, options);
}

class GrpcJsTransport implements RpcTransport {
  readonly #http2: typeof Http2;
  readonly #options: GrpcJsOptions;
  readonly #server: GrpcJs.Server;
  readonly #services: GrpcJsServices;
  readonly #injector: GrpcJs.ConnectionInjector;
  readonly #sockets = new Set<Socket>();
  /** Connections that no server has yet. */
  readonly #unclassified = new Set<Socket>();
  readonly #plainSessions = new Set<Http2.ServerHttp2Session>();
  readonly #drained = new Deferred<boolean>();
  #isDraining = false;

  constructor(grpc: typeof GrpcJs, http2: typeof Http2, methods: readonly ServiceMethod[], options: GrpcJsOptions) {
    const { intervalMs, timeoutMs } = options.keepalive;
    this.#http2 = http2;
    this.#options = options;
    this.#server = new grpc.Server({
      'grpc.max_receive_message_length': options.receiveBytesMax,
      'grpc.max_send_message_length': -1,
      'grpc.max_concurrent_streams': options.maxConcurrentStreams,
      'grpc.enable_channelz': 0,
      ...(intervalMs === 0 ? {} : { 'grpc.keepalive_time_ms': intervalMs, 'grpc.keepalive_timeout_ms': timeoutMs }),
    });
    this.#services = new GrpcJsServices(this.#server, methods, options);
    this.#injector = this.#server.createConnectionInjector(grpc.ServerCredentials.createInsecure());
  }

  attach(socket: Socket, head: Buffer, http: HttpListener = notFound): void {
    if (this.#isDraining) {
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    this.#unclassified.add(socket);
    // Node.js would keep the streams of a half-closed connection open, and their handlers running.
    socket.once('end', () => socket.destroy());
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#unclassified.delete(socket);
      if (this.#isDraining && this.#sockets.size === 0) this.#drained.resolve(true);
    });
    classifyConnection(socket, head, this.#options, (kind) => {
      this.#unclassified.delete(socket);
      if (kind === 'grpc') this.#injector.injectConnection(socket);
      else this.#servePlain(socket, http);
    });
  }

  async drain(limitMs: number): Promise<boolean> {
    this.#isDraining = true;
    if (this.#sockets.size === 0) return true;
    for (const socket of this.#unclassified) socket.destroy();
    // Both send GOAWAY, and close each connection after its last request.
    this.#injector.destroy();
    for (const session of this.#plainSessions) session.close();
    const limit = this.#options.clock.after(limitMs, () => this.#drained.resolve(false));
    const isInTime = await this.#drained.promise;
    limit.cancel();
    return isInTime;
  }

  close(): void {
    this.#isDraining = true;
    this.#services.stop();
    this.#server.forceShutdown();
    for (const socket of this.#sockets) socket.destroy();
  }

  #servePlain(socket: Socket, http: HttpListener): void {
    const { maxConcurrentStreams } = this.#options;
    // This server never listens. It only turns the connection's streams into requests.
    const server = this.#http2.createServer({ settings: { maxConcurrentStreams } }, http);
    server.on('session', (session) => {
      this.#plainSessions.add(session);
      session.once('close', () => this.#plainSessions.delete(session));
    });
    server.emit('connection', socket);
  }
}
