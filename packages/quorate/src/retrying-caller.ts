/**
 * Retries calls to an embedded member while the cluster has no quorum or leader, using the client's
 * retry policy.
 */
import { type Backoff, backoffDelayMs } from '@quorate/base';
import type { CallOptions } from '@quorate/client';
import { callChannel, deadlineError, isRead, isRetryable, isTimeout, pause, traceCall } from '@quorate/client/internal';
import type { MethodInfo } from '@quorate/proto';
import { QueueingCaller } from './queueing-caller.ts';

type Unary<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

/** The maximum is lower than a remote client's, because an in-process attempt is cheap. */
const retryBackoff: Backoff = { initialMs: 50, maxMs: 500 };

/**
 * Retries a read until its `timeoutMs`, and a write only with `retry: 'always'`. Other calls fail
 * after the member has waited a few seconds for a quorum.
 */
export class RetryingCaller extends QueueingCaller {
  override unary<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    return callChannel.hasSubscribers ? this.#traced(method, request, options) : this.#send(method, request, options);
  }

  // A separate method, because a closure would make every call allocate its scope.
  #traced<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options: CallOptions | undefined,
  ): Promise<Response> {
    return traceCall(method.path, true, () => this.#send(method, request, options));
  }

  #send<Request, Response>(
    method: Unary<Request, Response>,
    request: Partial<Request>,
    options: CallOptions | undefined,
  ): Promise<Response> {
    // Fast path for the common call without options.
    const mayRetry = options !== undefined && (options.retry === 'always' || options.timeoutMs !== undefined);
    return mayRetry ? this.#withRetries(method, request, options) : super.unary(method, request, options);
  }

  async #withRetries<Request, Response>(
    method: Unary<Request, Response>,
    given: Partial<Request>,
    options: CallOptions,
  ): Promise<Response> {
    const { clock } = this;
    const { signal, retry: mode = 'safe' } = options;
    const first = method.request.create(given);
    const call = { mode, isRead: isRead(method, first) };
    if (mode !== 'always' && !call.isRead) return super.unary(method, first, options);
    // The caller may modify its buffers as soon as the call returns.
    const bytes = method.request.encode(first);
    const untilMs = clock.nowMs() + Number(options.timeoutMs ?? Number.POSITIVE_INFINITY);
    let failure: unknown;
    for (let [request, limits, retries] = [first, options, 0]; ; retries += 1) {
      try {
        return await super.unary(method, request, limits);
      } catch (error) {
        if (failure !== undefined && isTimeout(error)) throw timeoutError(failure);
        if (!isRetryable(error, call)) throw error;
        failure = error;
      }
      const delayMs = backoffDelayMs(retryBackoff, retries);
      await pause(clock, Math.min(delayMs, Math.max(untilMs - clock.nowMs(), 0)), signal);
      signal?.throwIfAborted();
      // A member without a leader would reject immediately instead of timing out.
      if (clock.nowMs() >= untilMs) throw timeoutError(failure);
      request = method.request.decode(bytes);
      limits = { ...options, timeoutMs: untilMs - clock.nowMs() };
    }
  }
}

/** Creates a timeout error that includes the last failure. */
function timeoutError(cause: unknown): Error {
  const explanation = cause instanceof Error ? cause.message : String(cause);
  return deadlineError({ endpoint: 'embedded', sent: true, cause, explanation });
}
