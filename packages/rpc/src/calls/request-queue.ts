/** Queues the requests of a streaming call, for transports that lack HTTP/2 flow control. */
import { Fifo } from '@quorate/base';
import type { ClientStream } from '../service.ts';

export class RequestQueue<Request> implements ClientStream<Request> {
  readonly #isOver: () => boolean;
  readonly #waiting = new Fifo<Request>();
  #onMessage: ((request: Request) => void) | undefined;
  #onEnd: (() => void) | undefined;
  #isPaused = false;
  /** Prevents reentrant delivery when a handler pauses, resumes or causes further requests. */
  #isDelivering = false;
  #hasEnded = false;

  /** Nothing is delivered once `isOver` returns true. */
  constructor(isOver: () => boolean) {
    this.#isOver = isOver;
  }

  push(request: Request): void {
    this.#waiting.push(request);
    this.#deliver();
  }

  /** Ends the stream. The handler is notified after the last queued request. */
  end(): void {
    this.#hasEnded = true;
    this.#deliver();
  }

  onMessage(fn: (request: Request) => void): void {
    this.#onMessage = fn;
    this.#deliver();
  }

  onEnd(fn: () => void): void {
    this.#onEnd = fn;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliver();
  }

  #deliver(): void {
    if (this.#isDelivering || this.#onMessage === undefined) return;
    this.#isDelivering = true;
    try {
      while (this.#waiting.length > 0 && !this.#isPaused && !this.#isOver()) this.#onMessage(this.#waiting.shift()!);
    } finally {
      this.#isDelivering = false;
    }
    if (!this.#hasEnded || this.#isPaused || this.#isOver()) return;
    this.#hasEnded = false;
    this.#onEnd?.();
  }
}
