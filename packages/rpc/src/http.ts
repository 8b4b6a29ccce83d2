/**
 * Request and response types for plain HTTP. Both the HTTP/1.1 objects of Node.js and our HTTP/2
 * streams implement them.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex, Readable, Writable } from 'node:stream';
import { plainAddress } from '@quorate/base';
import type { CallGroup } from './calls/call-group.ts';

/** An HTTP request. Its body must be consumed or resumed. */
export interface HttpRequest extends Readable {
  readonly method?: string | undefined;
  /** The path and query string. */
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** Identifies the connection and its peer. Do not read from or write to it. */
  readonly socket: Socket;
  /** The calls of its connection, if that is an HTTP/2 connection, which may also carry gRPC calls. */
  readonly group?: CallGroup | undefined;
}

/** An HTTP response. Its headers are sent with the first write. */
export interface HttpResponse extends Writable {
  statusCode: number;
  setHeader(name: string, value: string | number): unknown;
}

export type HttpListener = (request: HttpRequest, response: HttpResponse) => void;

/**
 * Takes over a connection that requested a WebSocket upgrade. `head` holds the bytes read after the
 * request.
 */
export type WebSocketListener = (request: IncomingMessage, socket: Duplex, head: Buffer) => void;

/** Returns the remote address of a connection as `host:port`. */
export function peerOf({ remoteAddress, remotePort }: Socket): string {
  const address = plainAddress(remoteAddress);
  return address.includes(':') ? `[${address}]:${remotePort}` : `${address}:${remotePort}`;
}

/** Responds with 404 and the same body as Go's net/http. */
export function notFound(request: HttpRequest, response: HttpResponse): void {
  request.resume();
  response.statusCode = 404;
  response.end('404 page not found\n');
}
