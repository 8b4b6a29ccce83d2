/**
 * The etcd-compatible JSON gateway. It maps each path to a method (see proto/methods.json), parses
 * the body as proto3 JSON, and calls the handler in process.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Clock, Logger } from '@quorate/base';
import { MessageReader, Status, services } from '@quorate/proto';
import type { ByteBudget } from '../byte-budget.ts';
import { StatusError } from '../error-status.ts';
import type { HttpRequest, HttpResponse } from '../http.ts';
import type { BidiHandler, ServerStreamHandler, ServiceMethod, UnaryHandler } from '../service.ts';
import type { CallContext, Exchange } from './calls/http-call.ts';
import { errorBody, httpStatusOf } from './calls/http-status.ts';
import { bodyText, firstValue, jsonBytesMax, requestMessage } from './calls/request-message.ts';
import { StreamCall } from './calls/stream-call.ts';
import { UnaryCall } from './calls/unary-call.ts';
import { WebSockets } from './web-sockets.ts';

export interface GatewayOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum size of a request message, the same as for gRPC. */
  readonly receiveBytesMax: number;
  readonly budget?: ByteBudget | undefined;
}

export class Gateway {
  readonly #context: CallContext;
  readonly #routes: ReadonlyMap<string, ServiceMethod>;
  readonly #webSockets: WebSockets;

  /** Serves the `methods` that have a gateway path. */
  constructor(methods: readonly ServiceMethod[], options: GatewayOptions) {
    this.#context = { ...options, reader: new MessageReader() };
    this.#routes = routesOf(methods);
    this.#webSockets = new WebSockets((request, response) => this.#serve(request, response, firstValue), this.#context);
  }

  /** Handles a request for a path under `/v3/`. */
  serve(request: HttpRequest, response: HttpResponse): void {
    this.#serve(request, response, bodyText);
  }

  /** Upgrades a connection to a WebSocket, on which each message is one line of a stream. */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    this.#webSockets.accept(request, socket, head);
  }

  #serve(request: HttpRequest, response: HttpResponse, readText: Exchange['readText']): void {
    const method = this.#routes.get(pathOf(request));
    if (method === undefined) reject(request, response, new StatusError(Status.NOT_FOUND, 'Not Found'));
    else if (request.method !== 'POST') {
      reject(request, response, new StatusError(Status.UNIMPLEMENTED, 'Method Not Allowed'));
    } else {
      this.#begin({ method, request, response, readText });
    }
  }

  #begin(exchange: Exchange): void {
    try {
      if (exchange.method.kind === 'unary') this.#unary(exchange);
      else this.#stream(exchange);
    } catch (error) {
      if (!(error instanceof StatusError)) throw error;
      reject(exchange.request, exchange.response, error);
    }
  }

  #unary(exchange: Exchange): void {
    const call = new UnaryCall(exchange, this.#context);
    const handler = exchange.method.handler as UnaryHandler<unknown, unknown>;
    this.#withBody(exchange, call, (message) => handler(message, call, call));
  }

  #stream(exchange: Exchange): void {
    const call = new StreamCall(exchange, this.#context);
    if (exchange.method.kind === 'bidi') {
      (exchange.method.handler as BidiHandler<unknown, unknown>)(call, call, call);
      call.readRequests();
      return;
    }
    const handler = exchange.method.handler as ServerStreamHandler<unknown, unknown>;
    this.#withBody(exchange, call, (message) => handler(message, call, call));
  }

  /** Reads the single request of a call, then invokes the handler. */
  #withBody(exchange: Exchange, call: UnaryCall | StreamCall, begin: (message: unknown) => void): void {
    const { method, request, readText } = exchange;
    const read = (): Promise<string> => readText(request, this.#context);
    // A body of unknown length counts as the largest one until it has been read.
    const bytesMax = jsonBytesMax(this.#context);
    const declaredBytes = Math.min(Number(request.headers['content-length']) >>> 0 || bytesMax, bytesMax);
    (call.charge?.upload(declaredBytes).then(read) ?? read())
      .then((text) => {
        call.charge?.received(text.length);
        if (!call.cancelled) begin(requestMessage(method, text, this.#context));
      })
      .catch((error: unknown) => call.abort(error));
  }
}

function routesOf(methods: readonly ServiceMethod[]): ReadonlyMap<string, ServiceMethod> {
  const served = new Map(methods.map((method) => [method.path, method]));
  const routes = new Map<string, ServiceMethod>();
  for (const service of Object.values(services)) {
    for (const { path, httpPaths = [] } of Object.values(service.methods)) {
      const method = served.get(path);
      if (method !== undefined) for (const httpPath of httpPaths) routes.set(httpPath, method);
    }
  }
  return routes;
}

/**
 * Returns the path without the query. As in etcd, the legacy /v3beta/ prefix is an alias of /v3/.
 */
function pathOf({ url = '' }: HttpRequest): string {
  return url.replace(/\?.*$/s, '').replace(/^\/v3beta\//, '/v3/');
}

function reject(request: HttpRequest, response: HttpResponse, { status, message }: StatusError): void {
  request.resume();
  response.statusCode = httpStatusOf(status);
  response.setHeader('Content-Type', 'application/json');
  response.end(errorBody({ code: status, message }));
}
