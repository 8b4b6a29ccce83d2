/**
 * A streaming gateway call, such as a watch. Each response is one line. For bidirectional methods,
 * each JSON value in the request body is a request, and requests may arrive while responses are
 * sent.
 */
import { messageText, ValueSplitter } from '@quorate/proto';
import { RequestQueue } from '../../calls/request-queue.ts';
import type { RpcStatus } from '../../error-status.ts';
import type { ClientStream, ServerStream } from '../../service.ts';
import { HttpCall } from './http-call.ts';
import { errorLine, httpStatusOf } from './http-status.ts';
import { jsonBytesMax, requestMessage, tooLarge } from './request-message.ts';

/** Backpressure starts when this many bytes are unsent. */
const unsentBytesMax = 1024 * 1024;

export class StreamCall extends HttpCall implements ServerStream<unknown>, ClientStream<unknown> {
  #hasResponded = false;
  /** Whether `send` returned false and the handler is waiting for a drain. */
  #isFull = false;
  /** Queued JSON requests, which are parsed on delivery. */
  readonly #requests = new RequestQueue<Buffer>(() => this.isOver);

  // ---- responses

  send(response: unknown): boolean {
    if (this.isOver) return false;
    this.#write(`{"result":${messageText(this.method.response, response)}}\n`);
    this.#isFull = this.queuedBytes >= unsentBytesMax;
    return !this.#isFull;
  }

  sendEncoded(bytes: Buffer): boolean {
    return this.send(this.method.response.decode(bytes));
  }

  get queuedBytes(): number {
    return this.response.writableLength;
  }

  onDrain(fn: () => void): void {
    this.response.on('drain', () => {
      if (this.isOver || !this.#isFull) return;
      this.#isFull = false;
      fn();
    });
  }

  /** Does nothing: the HTTP status is sent with the first line, which may be an error. */
  sendHeaders(): void {}

  end(): void {
    if (this.respond()) this.response.end();
  }

  protected override sendError(status: RpcStatus): void {
    if (!this.#hasResponded) this.response.statusCode = httpStatusOf(status.code);
    this.#write(errorLine(status));
    this.response.end();
  }

  /** Writes a line as a single HTTP/1.1 chunk, because some clients treat each chunk as a line. */
  #write(line: string): void {
    if (!this.#hasResponded) this.response.setHeader('Content-Type', 'application/json');
    this.#hasResponded = true;
    this.response.write(line, this.reserved && this.#countUnsent);
    this.reserved?.sent(this.queuedBytes);
    // Otherwise, Node.js 24 and later merge all writes of a tick into one chunk.
    if (this.response.writableCorked > 0) this.response.uncork();
  }

  readonly #countUnsent = (): void => this.reserved?.setUnsent(this.queuedBytes);

  // ---- requests

  override begin(): void {
    if (this.method.kind !== 'bidi') {
      super.begin();
      return;
    }
    this.run(this);
    const splitter = new ValueSplitter((json) => this.#requests.push(json));
    this.request.on('data', (chunk: Buffer) => {
      if (this.isOver) return;
      splitter.push(chunk);
      if (splitter.heldBytes > jsonBytesMax(this.context)) this.abort(tooLarge(splitter.heldBytes, this.context));
    });
    this.request.on('end', () => {
      splitter.end();
      this.#requests.end();
    });
  }

  onMessage(fn: (request: unknown) => void): void {
    this.#requests.onMessage((json) => this.guard(() => fn(requestMessage(this.method, json, this.context))));
  }

  onEnd(fn: () => void): void {
    this.#requests.onEnd(fn);
  }

  pause(): void {
    this.#requests.pause();
    this.request.pause();
  }

  resume(): void {
    this.request.resume();
    this.#requests.resume();
  }
}
