/**
 * Gateway calls over WebSockets, for browsers, which cannot stream a request while reading the
 * response. Each client message is part of the request body, and each response line is one message.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { type Duplex, Readable, Writable } from 'node:stream';
import type { WebSocket, WebSocketServer } from 'ws';
import type { HttpListener, HttpRequest, HttpResponse } from '../http.ts';
import type { CallContext } from './calls/call-context.ts';
import { jsonBytesMax } from './calls/request-message.ts';

export class WebSockets {
  readonly #serve: HttpListener;
  readonly #context: CallContext;
  #server: WebSocketServer | undefined;
  #prepared: Promise<unknown> | undefined;

  constructor(serve: HttpListener, context: CallContext) {
    this.#serve = serve;
    this.#context = context;
  }

  /** Loads the library ahead of the first WebSocket, when its file may no longer be readable. */
  prepare(): void {
    this.#prepared ??= this.#loadServer().catch(() => {});
  }

  accept(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    // The connection can fail while the library loads.
    socket.on('error', () => {});
    this.#loadServer().then(
      (server) =>
        server.handleUpgrade(request, socket, head, (webSocket) => {
          this.#serve(requestOf(request, webSocket), responseOf(webSocket));
        }),
      (error: unknown) => {
        this.#context.logger.error('failed to load the WebSocket library', { error: String(error) });
        socket.destroy();
      },
    );
  }

  async #loadServer(): Promise<WebSocketServer> {
    if (this.#server !== undefined) return this.#server;
    const { WebSocketServer } = await import('ws');
    this.#server ??= new WebSocketServer({
      noServer: true,
      // Compression would let an unauthenticated client spend the member's CPU and memory cheaply.
      perMessageDeflate: false,
      maxPayload: jsonBytesMax(this.#context),
      handleProtocols: (protocols) => (protocols.has('Bearer') ? 'Bearer' : false),
    });
    return this.#server;
  }
}

function requestOf(request: IncomingMessage, webSocket: WebSocket): HttpRequest {
  const body = new Readable({ read: () => webSocket.resume() });
  webSocket.on('message', (data: Buffer) => {
    if (!body.push(Buffer.concat([data, Buffer.from('\n')]))) webSocket.pause();
  });
  webSocket.on('close', () => body.push(null));
  const { url, socket } = request;
  return Object.assign(body, { method: 'POST', url, headers: headersOf(request.headers), socket });
}

function responseOf(webSocket: WebSocket): HttpResponse {
  /** Whether a fragmented message is in progress. */
  let isInMessage = false;
  const lines = new Writable({
    decodeStrings: false,
    write: (text: string, _encoding, done) => {
      isInMessage = !text.endsWith('\n');
      webSocket.send(isInMessage ? text : text.slice(0, -1), { fin: !isInMessage }, done);
    },
    final: (done) => {
      if (isInMessage) webSocket.send('', { fin: true });
      webSocket.close();
      done();
    },
  });
  webSocket.on('close', () => lines.destroy());
  // The 'close' event follows and handles cleanup.
  webSocket.on('error', () => {});
  return Object.assign(lines, { statusCode: 200, setHeader: () => {} });
}

/**
 * Browsers cannot set WebSocket headers, so the token is also accepted as `Sec-WebSocket-Protocol:
 * Bearer, <token>` or in the `token` cookie.
 */
function headersOf(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const fromProtocol = /^Bearer, *(.*)$/.exec(headers['sec-websocket-protocol'] ?? '')?.[1];
  const fromCookie = /(?:^|; *)token=([^;]*)/.exec(headers.cookie ?? '')?.[1];
  const token = fromCookie ?? fromProtocol;
  return token === undefined ? headers : { ...headers, authorization: `Bearer ${token}` };
}
