/**
 * etcd's JSON gateway: finds the method of a path and calls it in this process. A path stands for a
 * method (proto/methods.json), a body is its request in proto3 JSON.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Clock, Logger } from '@quorate/base';
import { MessageReader, Status, services } from '@quorate/proto';
import { StatusError } from '../error-status.ts';
import type { HttpRequest, HttpResponse } from '../http.ts';
import type { BidiHandler, ServerStreamHandler, ServiceMethod, UnaryHandler } from '../service.ts';
import type { CallContext, Exchange } from './calls/http-call.ts';
import { errorBody, httpStatusOf } from './calls/http-status.ts';
import { bodyText, firstValue, requestMessage } from './calls/request-message.ts';
import { StreamCall } from './calls/stream-call.ts';
import { UnaryCall } from './calls/unary-call.ts';
import { WebSockets } from './web-sockets.ts';

export interface GatewayOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Largest request message, as over gRPC. */
  readonly receiveBytesMax: number;
}

export class Gateway {
  readonly #context: CallContext;
  readonly #routes: ReadonlyMap<string, ServiceMethod>;
  readonly #webSockets: WebSockets;

  /** Serves those of `methods` that have a path. */
  constructor(methods: readonly ServiceMethod[], options: GatewayOptions) {
    this.#context = { ...options, reader: new MessageReader() };
    this.#routes = routesOf(methods);
    this.#webSockets = new WebSockets((request, response) => this.#serve(request, response, firstValue), this.#context);
  }

  /** Answers a request to a path below `/v3/`. */
  serve(request: HttpRequest, response: HttpResponse): void {
    this.#serve(request, response, bodyText);
  }

  /** Takes a connection that asks for a WebSocket: its messages are the lines of a stream. */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    this.#webSockets.accept(request, socket, head);
  }

  #serve(request: HttpRequest, response: HttpResponse, readText: Exchange['readText']): void {
    const method = this.#routes.get(pathOf(request));
    if (method === undefined) refuse(request, response, new StatusError(Status.NOT_FOUND, 'Not Found'));
    else if (request.method !== 'POST') {
      refuse(request, response, new StatusError(Status.UNIMPLEMENTED, 'Method Not Allowed'));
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
      refuse(exchange.request, exchange.response, error);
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

  /** Reads the one request of a call and begins it. */
  #withBody(exchange: Exchange, call: UnaryCall | StreamCall, begin: (message: unknown) => void): void {
    const { method, request, readText } = exchange;
    readText(request, this.#context)
      .then((text) => {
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

/** Without the query. Older clients ask below /v3beta/, which etcd serves, too. */
function pathOf({ url = '' }: HttpRequest): string {
  return url.replace(/\?.*$/s, '').replace(/^\/v3beta\//, '/v3/');
}

function refuse(request: HttpRequest, response: HttpResponse, { status, message }: StatusError): void {
  request.resume();
  response.statusCode = httpStatusOf(status);
  response.setHeader('Content-Type', 'application/json');
  response.end(errorBody({ code: status, message }));
}
