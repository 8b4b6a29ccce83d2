/** In-process streaming calls to a member's services. */
import type { CallOptions } from '@quorate/client';
import { Mailbox } from '@quorate/client/internal';
import type { Codec } from '@quorate/proto';
import { type ClientStream, cancelCall, RequestQueue, type ServerStream } from '@quorate/rpc';
import { LocalCall, type LocalMethod, type OpenCalls } from './local-call.ts';

/** Size of unread responses at which backpressure is applied to the service. */
const unreadBytesMax = 1024 * 1024;

interface QueuedResponse<Res> {
  readonly value: Res;
  readonly bytes: number;
}

/** An in-process server-streaming or bidirectional call. */
export class LocalStream<Req, Res> extends LocalCall implements ServerStream<Res>, ClientStream<Req> {
  readonly #response: Codec<Res>;
  readonly #queue = new Mailbox<QueuedResponse<Res>>({
    onTake: ({ bytes }) => this.#taken(bytes),
    onLeave: () => this.leave(),
  });
  #unreadBytes = 0;
  #isFull = false;
  #onDrain: (() => void) | undefined;
  readonly #requests = new RequestQueue<Req>(() => this.cancelled);

  constructor(calls: OpenCalls, method: LocalMethod<Res>, options: CallOptions) {
    super(calls, method.path, options);
    this.#response = method.response;
  }

  /** Yields the responses. Exiting the loop early cancels the call. */
  async *responses(): AsyncGenerator<Res, void, undefined> {
    for await (const { value } of this.#queue) yield value;
  }

  /** Sends a request to the service. Ignored if the call has finished. */
  request(request: Req): void {
    if (!this.cancelled && !this.#queue.hasEnded) this.#requests.push(request);
  }

  /** Cancels the call from the client side, dropping unread responses and ending the iteration. */
  leave(): void {
    this.settle();
    this.#queue.drop();
    cancelCall(this);
  }

  /** Aborts the call on both sides. The reader receives `error`. */
  abort(error: unknown): void {
    this.settle();
    this.#queue.abort(error);
    cancelCall(this);
  }

  get isStream(): boolean {
    return true;
  }

  get queuedBytes(): number {
    return this.#unreadBytes;
  }

  send(response: Res): boolean {
    return this.sendEncoded(this.#response.encode(response));
  }

  sendEncoded(bytes: Buffer): boolean {
    this.#unreadBytes += bytes.length;
    this.#isFull = this.#unreadBytes >= unreadBytesMax;
    this.#queue.push({ value: this.#response.decode(bytes), bytes: bytes.length });
    return !this.#isFull;
  }

  onDrain(fn: () => void): void {
    this.#onDrain = fn;
  }

  sendHeaders(): void {}

  end(): void {
    this.settle();
    this.#queue.end();
  }

  fail(error: unknown): void {
    this.settle();
    this.#queue.fail(this.calls.reasonOf(error));
  }

  onMessage(fn: (request: Req) => void): void {
    this.#requests.onMessage(fn);
  }

  /** Ignores the listener, because in-process callers never half-close a stream. */
  onEnd(): void {}

  pause(): void {
    this.#requests.pause();
  }

  resume(): void {
    this.#requests.resume();
  }

  #taken(bytes: number): void {
    this.#unreadBytes -= bytes;
    if (!this.#isFull || this.#unreadBytes > unreadBytesMax / 2) return;
    this.#isFull = false;
    if (!this.cancelled) this.#onDrain?.();
  }
}
