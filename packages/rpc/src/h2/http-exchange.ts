/**
 * Serves plain HTTP requests, such as /health, on an HTTP/2 connection. It adapts an HTTP/2 stream
 * to the pair of Node.js streams that HTTP/1.1 listeners expect. It is not optimized for speed.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import { Readable, Writable } from 'node:stream';
import type { Clock } from '@quorate/base';
import type { HttpListener, HttpRequest, HttpResponse } from '../http.ts';
import type { ConnectionCalls } from './connection-calls.ts';
import { type H2Limits, initialWindowOf } from './connection-limits.ts';
import { ErrorCode } from './frames.ts';
import { StreamError } from './h2-errors.ts';
import { type HeaderField, isFieldValue } from './header-field.ts';
import { encodeFields, type FieldText, withField } from './hpack-encoder.ts';
import type { RequestHead } from './request-head.ts';
import type { Sender } from './sender.ts';
import { Stream } from './stream.ts';

/** Backpressure starts when more than this many bytes are unsent. */
const queueBytesMax = 256 * 1024;
const noTrailers = Buffer.alloc(0);

/** The connection interface that an exchange uses. */
export interface HttpHost {
  readonly options: { readonly clock: Clock };
  readonly limits: Pick<H2Limits, 'streamWindowBytes' | 'announcedWindowBytes'>;
  readonly sender: Sender;
  readonly socket: Socket;
  readonly calls: ConnectionCalls;
  flushLater(): void;
  sendWindowUpdate(id: number, bytes: number): void;
  /** Called when the exchange has sent its last frame. */
  callEnded(exchange: HttpExchange): void;
  /** Resets a stream whose response cannot be completed. */
  resetStream(id: number): void;
}

export class HttpExchange extends Stream {
  private readonly host: HttpHost;
  private readonly request: RequestStream;
  private readonly response: ResponseStream;
  /** The content-length, or -1 if absent. */
  private readonly contentBytes: number;
  private bodyBytes = 0;
  /** Flow-controlled bytes received, and how many of them were credited back. */
  private receivedBytes = 0;
  private creditedBytes = 0;

  constructor(id: number, head: RequestHead, host: HttpHost) {
    super(id, host.sender.streamWindow);
    this.host = host;
    this.contentBytes = head.contentBytes;
    this.request = new RequestStream(head, host, () => this.credit());
    this.response = new ResponseStream(this, this.request.method === 'HEAD');
  }

  /** Passes the request to `listener` once its headers have arrived. */
  begin(listener: HttpListener): void {
    listener(this.request, this.response);
  }

  /**
   * Handles DATA with content in [start, end) of `bytes`. `flowBytes` includes padding. Throws
   * StreamError.
   */
  onData(bytes: Buffer, start: number, end: number, flowBytes: number): void {
    this.receivedBytes += flowBytes;
    this.bodyBytes += end - start;
    if (this.receivedBytes - this.creditedBytes > this.host.limits.streamWindowBytes) {
      throw new StreamError(this.id, ErrorCode.flowControlError, 'flow-control window exceeded');
    }
    if (this.contentBytes !== -1 && this.bodyBytes > this.contentBytes) throw this.wrongContentLength();
    if (Math.max(this.contentBytes, this.bodyBytes) >= initialWindowOf(this.host.limits) && !this.localClosed)
      this.host.calls.uploadedBytes += end - start;
    if (end > start && !this.request.destroyed) this.request.push(bytes.subarray(start, end));
    this.credit();
  }

  /** Handles END_STREAM. Throws StreamError if the content is shorter than its content-length. */
  onRemoteEnd(): void {
    this.remoteClosed = true;
    if (this.contentBytes !== -1 && this.bodyBytes !== this.contentBytes) throw this.wrongContentLength();
    this.request.push(null);
  }

  /** Aborts the exchange because the client disconnected or reset the stream. */
  abort(): void {
    this.localClosed = true;
    this.remoteClosed = true;
    this.host.sender.drop(this);
    this.request.destroy();
    this.response.destroy();
  }

  sendingProgressed(): void {
    if (this.queuedBytes <= queueBytesMax / 2) this.response.resumeWriting();
  }

  sendingEnded(): void {
    this.localClosed = true;
    this.host.callEnded(this);
  }

  // ---- used by the response

  sendHeaders(status: number, fields: readonly FieldText[] | undefined): void {
    const date = new Date(this.host.options.clock.wallMs()).toUTCString();
    const block = encodeFields([[':status', String(status)], ['date', date], ...(fields ?? [])]);
    this.host.sender.headers(this.id, block, false);
    this.host.flushLater();
  }

  /** Sends body data. If it returns false, wait for {@link ResponseStream.resumeWriting}. */
  sendBody(bytes: Buffer): boolean {
    this.host.sender.data(this, [bytes], bytes.length);
    this.host.flushLater();
    return this.queuedBytes <= queueBytesMax;
  }

  sendEnd(): void {
    this.host.sender.end(this, noTrailers);
    this.host.flushLater();
  }

  /** Resets the stream because the response was destroyed before it finished. */
  resetUnfinished(): void {
    if (!this.localClosed) this.host.resetStream(this.id);
  }

  /** Sends WINDOW_UPDATE once the listener has consumed half a window. */
  private credit(): void {
    if (this.remoteClosed) return;
    const bytes = this.receivedBytes - this.request.readableLength - this.creditedBytes;
    if (bytes < initialWindowOf(this.host.limits) / 2) return;
    this.creditedBytes += bytes;
    this.host.sendWindowUpdate(this.id, bytes);
  }

  private wrongContentLength(): StreamError {
    return new StreamError(this.id, ErrorCode.protocolError, 'content does not match content-length');
  }
}

class RequestStream extends Readable implements HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: Socket;
  readonly group: ConnectionCalls;
  readonly #onRead: () => void;

  constructor({ fields, path }: RequestHead, { socket, calls }: HttpHost, onRead: () => void) {
    super();
    this.method = fields.find(({ name }) => name === ':method')?.value ?? '';
    this.url = path;
    this.headers = headersOf(fields);
    this.socket = socket;
    this.group = calls;
    this.#onRead = onRead;
  }

  /** Reports consumption here, because `_read` is called before the data is consumed, and not again until a push. */
  override read(size?: number): unknown {
    const chunk: unknown = super.read(size);
    this.#onRead();
    return chunk;
  }

  override _read(): void {}
}

class ResponseStream extends Writable implements HttpResponse {
  statusCode = 200;
  readonly #exchange: HttpExchange;
  /** Whether the request is HEAD, whose response has no body. */
  readonly #isHead: boolean;
  #fields: FieldText[] | undefined;
  #headersSent = false;
  /** Callback of the write that is blocked by backpressure. */
  #next: (() => void) | undefined;

  constructor(exchange: HttpExchange, isHead: boolean) {
    super({ decodeStrings: true });
    this.#exchange = exchange;
    this.#isHead = isHead;
  }

  /** Sets a response header. Throws TypeError if the name or value is invalid. */
  setHeader(name: string, value: string | number): this {
    this.#fields = withField(this.#fields, name.toLowerCase(), String(value), isHttpValue);
    return this;
  }

  resumeWriting(): void {
    const next = this.#next;
    this.#next = undefined;
    next?.();
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#flushHeaders();
    if (this.#isHead || chunk.length === 0 || this.#exchange.sendBody(chunk)) done();
    else this.#next = done;
  }

  override _final(done: () => void): void {
    this.#flushHeaders();
    this.#exchange.sendEnd();
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    if (!this.writableFinished) this.#exchange.resetUnfinished();
    done(error);
  }

  #flushHeaders(): void {
    if (this.#headersSent) return;
    this.#headersSent = true;
    this.#exchange.sendHeaders(this.statusCode, this.#fields);
  }
}

/**
 * Accepts any value that is valid in a request, not just ASCII, so that responses can echo headers.
 */
function isHttpValue(value: string): boolean {
  return isFieldValue(value) && !/[\u0100-\uffff]/.test(value);
}

/**
 * Converts fields to HTTP/1.1 headers: `:authority` becomes `host`, and repeated fields are joined.
 */
function headersOf(fields: readonly HeaderField[]): IncomingHttpHeaders {
  const headers: Record<string, string> = Object.create(null);
  for (const { name, value } of fields) {
    const key = name === ':authority' ? 'host' : name;
    if (key.startsWith(':')) continue;
    const before = headers[key];
    headers[key] = before === undefined ? value : `${before}${key === 'cookie' ? '; ' : ', '}${value}`;
  }
  return headers;
}
