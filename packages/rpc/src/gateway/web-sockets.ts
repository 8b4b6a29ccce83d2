/**
 * Calls over WebSockets, which browsers use because their requests cannot go on while answers come.
 * A message of the client is a part of the body, a line of the answer is a message.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { type Duplex, Readable, Writable } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import type { HttpListener, HttpRequest, HttpResponse } from '../http.ts';
import type { CallContext } from './calls/http-call.ts';
import { jsonBytesMax } from './calls/request-message.ts';

export class WebSockets {
  readonly #serve: HttpListener;
  readonly #server: WebSocketServer;

  constructor(serve: HttpListener, context: CallContext) {
    this.#serve = serve;
    this.#server = new WebSocketServer({
      noServer: true,
      // Compression would let an unauthenticated client spend the member's CPU and memory cheaply.
      perMessageDeflate: false,
      maxPayload: jsonBytesMax(context),
      handleProtocols: (protocols) => (protocols.has('Bearer') ? 'Bearer' : false),
    });
  }

  accept(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      this.#serve(requestOf(request, webSocket), responseOf(webSocket));
    });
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
  /** A part of a message was sent, and its end was not. */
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
  // 'close' follows.
  webSocket.on('error', () => {});
  return Object.assign(lines, { statusCode: 200, setHeader: () => {} });
}

/**
 * A browser cannot set headers here, so the token may also come as `Sec-WebSocket-Protocol: Bearer,
 * <token>` or as the cookie `token`.
 */
function headersOf(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  const fromProtocol = /^Bearer, *(.*)$/.exec(headers['sec-websocket-protocol'] ?? '')?.[1];
  const fromCookie = /(?:^|; *)token=([^;]*)/.exec(headers.cookie ?? '')?.[1];
  const token = fromCookie ?? fromProtocol;
  return token === undefined ? headers : { ...headers, authorization: `Bearer ${token}` };
}
