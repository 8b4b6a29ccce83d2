/**
 * A call of the gateway with many answers, such as a watch: each is a line, and for some there are
 * many requests, too. These are the JSON values in the body, which may go on while answers come.
 */
import { messageText, ValueSplitter } from '@quorate/proto';
import type { RpcStatus } from '../../error-status.ts';
import { RequestQueue } from '../../request-queue.ts';
import type { ClientStream, ServerStream } from '../../service.ts';
import { HttpCall } from './http-call.ts';
import { errorLine, httpStatusOf } from './http-status.ts';
import { jsonBytesMax, requestMessage, tooLarge } from './request-message.ts';

/** With more unsent bytes than this the service is asked to wait. */
const unsentBytesMax = 1024 * 1024;

export class StreamCall extends HttpCall implements ServerStream<unknown>, ClientStream<unknown> {
  #hasAnswered = false;
  /** The service was asked to wait. */
  #isFull = false;
  /** As text: they are decoded when the service takes them. */
  readonly #requests = new RequestQueue<string>(() => this.isOver);

  // ---- answers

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

  /** The status of HTTP leaves with the first line, which may be an error. */
  sendHeaders(): void {}

  end(): void {
    if (this.finish()) this.response.end();
  }

  protected override answerError(status: RpcStatus): void {
    if (!this.#hasAnswered) this.response.statusCode = httpStatusOf(status.code);
    this.#write(errorLine(status));
    this.response.end();
  }

  /** One write, so that a line is one chunk of HTTP/1.1: some clients take chunks for lines. */
  #write(line: string): void {
    if (!this.#hasAnswered) this.response.setHeader('Content-Type', 'application/json');
    this.#hasAnswered = true;
    this.response.write(line);
    // Else Node.js 24 and later make one chunk of all writes of a turn.
    if (this.response.writableCorked > 0) this.response.uncork();
  }

  // ---- requests

  /** Begins to read requests from the body. */
  readRequests(): void {
    const splitter = new ValueSplitter((text) => this.#requests.push(text));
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
    this.#requests.onMessage((text) => {
      try {
        fn(requestMessage(this.method, text, this.context));
      } catch (error) {
        this.abort(error);
      }
    });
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
