/**
 * Queues large bursts of writes in front of an embedded member. Inside the member, the last ones
 * would time out before being processed.
 */
import { unlessAborted } from '@quorate/base';
import type { CallOptions } from '@quorate/client';
import { within } from '@quorate/client/internal';
import { type AnyMethod, kvService, leaseService, type MethodInfo } from '@quorate/proto';
import { LocalCaller, type WriteAttempt } from '@quorate/server';

type Unary<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

/** Maximum writes in flight. A member rejects proposals when it is 5,000 entries behind. */
export const inFlightMax = 4_000;

/** Write methods that block only on the member, unlike lock and election calls. */
const writes: ReadonlySet<unknown> = new Set(
  [kvService, leaseService]
    .flatMap(({ methods }): AnyMethod[] => Object.values(methods))
    .filter(({ effect, requestStream }) => effect !== 'read' && !requestStream),
);

/** Submits calls in program order, with at most {@link inFlightMax} writes in flight. */
export class QueueingCaller extends LocalCaller {
  #inFlight = 0;
  /** Callbacks that start the queued writes, from index `#next` on. */
  #queue: (() => void)[] = [];
  #next = 0;
  #onEnd(): void {
    this.#inFlight--;
    const begin = this.#queue[this.#next];
    if (begin === undefined) return;
    this.#next++;
    if (this.#next === this.#queue.length) {
      this.#queue = [];
      this.#next = 0;
    }
    begin();
  }

  override unary<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options?: CallOptions,
    attempt?: WriteAttempt,
  ): Promise<Response> {
    if (!writes.has(method)) return super.unary(method, request, options);
    return this.#inFlight < inFlightMax
      ? this.#begin(method, request, options, attempt)
      : this.#wait(method, request, options ?? {}, attempt);
  }

  #begin<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options: CallOptions | undefined,
    attempt: WriteAttempt | undefined,
  ): Promise<Response> {
    this.#inFlight++;
    return this.#ending(super.unary(method, request, options, attempt));
  }

  /**
   * Async stack traces include the caller only if a promise has a single waiter, so await it here.
   */
  async #ending<Response>(response: Promise<Response>): Promise<Response> {
    try {
      return await response;
    } finally {
      this.#onEnd();
    }
  }

  #wait<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options: CallOptions,
    attempt: WriteAttempt | undefined,
  ): Promise<Response> {
    // The caller may modify its buffers as soon as the call returns.
    const bytes = method.request.encode(method.request.create(request));
    const { signal, timeoutMs } = options;
    const turn = (end?: AbortSignal): Promise<Response> =>
      new Promise((resolve) => {
        // An abandoned write fails immediately when its turn comes, and the next one starts.
        const call = end === undefined ? options : { ...options, signal: end, timeoutMs: undefined };
        this.#queue.push(() => resolve(this.#begin(method, method.request.decode(bytes), call, attempt)));
      });
    if (signal === undefined && timeoutMs === undefined) return turn();
    return within(this, { signal, timeoutMs }, (end) => unlessAborted(turn(end), end));
  }
}
