/**
 * Retries calls to an embedded member while the cluster has no quorum or leader, using the client's
 * retry policy.
 */
import { type Backoff, backoffDelayMs, type Clock } from '@quorate/base';
import { type CallOptions, ClosedError } from '@quorate/client';
import {
  callChannel,
  callNames,
  checkNames,
  deadlineError,
  isRead,
  isRetryable,
  isTimeout,
  pause,
  RetriableWrite,
  reachMaxMs,
  traceCall,
  WriteSession,
} from '@quorate/client/internal';
import {
  InternalRaftRequest,
  identifiedMethods,
  leaseService,
  type MethodInfo,
  openSessionMethod,
} from '@quorate/proto';
import type { ServiceMethod } from '@quorate/rpc';
import type { WriteAttempt } from '@quorate/server';
import { QueueingCaller } from './queueing-caller.ts';

type Unary<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

const endpoint = 'embedded';
/** The maximum is lower than a remote client's, because an in-process attempt is cheap. */
const retryBackoff: Backoff = { initialMs: 50, maxMs: 500 };

const noOptions: CallOptions = {};

/**
 * Retries a read until its `timeoutMs`, and a write if it has a request ID or `retry: 'always'`.
 * Other calls fail after the member has waited a few seconds for a quorum.
 */
export class RetryingCaller extends QueueingCaller {
  readonly #session: WriteSession | undefined;

  /** Writes get request IDs only if `usesRequestIds` is true. */
  constructor(clock: Clock, methods: readonly ServiceMethod[], usesRequestIds = false) {
    super(clock, methods);
    this.#session = usesRequestIds ? new WriteSession(clock, endpoint) : undefined;
  }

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
    const session = this.#session;
    if (session !== undefined && options?.retry !== 'never' && identifiedMethods.has(method.path)) {
      const message = method.request.create(request);
      if (!isRead(method, message)) return this.#write(session, method, message, options);
    }
    // Fast path for the common call without options.
    const mayRetry = options !== undefined && (options.retry === 'always' || options.timeoutMs !== undefined);
    return mayRetry ? this.#withRetries(method, request, options) : super.unary(method, request, options);
  }

  /** Not async, so that a write in flight does not retain its decoded request. */
  #write<Request, Response>(
    session: WriteSession,
    method: Unary<Request, Response>,
    request: Request,
    options: CallOptions | undefined,
  ): Promise<Response> {
    const write = new RetriableWrite(options);
    let sent: Promise<Response> | undefined;
    try {
      if (options !== undefined) checkNames('a call', options, callNames);
      const nowMs = this.clock.nowMs();
      const attempt = write.begin(session, nowMs) ? undefined : attemptOf(write, session);
      if (attempt !== undefined) sent = super.unary(method, request, options, attempt);
      return this.#retryWrite(method, new SavedRequest(method, request, attempt?.entry), options, write, nowMs, sent);
    } catch (error) {
      // A request that cannot be encoded here cannot be proposed either.
      sent?.catch(() => {});
      write.end();
      return Promise.reject(error);
    }
  }

  /** `sent` is the first attempt, unless that has to wait for a session. */
  async #retryWrite<Request, Response>(
    method: Unary<Request, Response>,
    saved: SavedRequest<Request>,
    options: CallOptions | undefined,
    write: RetriableWrite,
    startedMs: number,
    sent: Promise<Response> | undefined,
  ): Promise<Response> {
    const { clock } = this;
    const session = this.#session!;
    const { signal, timeoutMs, retry: mode = 'safe' } = options ?? noOptions;
    const untilMs = startedMs + Number(timeoutMs ?? Number.POSITIVE_INFINITY);
    let failure: unknown;
    try {
      for (let attempt = sent, nowMs = startedMs, retries = 0; ; retries += 1) {
        try {
          if (attempt === undefined) {
            if (write.begin(session, nowMs))
              await this.#openSession(session, this.#until(options, untilMs) ?? noOptions);
            attempt = super.unary(method, saved.decode(), this.#until(options, untilMs), attemptOf(write, session));
          }
          const response = await attempt;
          write.succeeded(nowMs);
          return response;
        } catch (error) {
          if (failure !== undefined && isTimeout(error)) throw timeoutError(failure);
          const verdict = write.failed(error, timeoutMs !== undefined || clock.nowMs() - startedMs < reachMaxMs);
          if (verdict === undefined ? !isRetryable(error, { mode, isRead: false }) : verdict === 'fail') throw error;
          if (verdict !== 'resend') {
            failure = error;
            await this.#backOff(retries, untilMs, signal, failure);
          }
        }
        nowMs = clock.nowMs();
        attempt = undefined;
      }
    } catch (error) {
      // The member may have been closed between two attempts.
      if (failure !== undefined && error instanceof ClosedError) throw new ClosedError({ ...error, sent: true });
      throw write.errorOf(error);
    } finally {
      write.end();
    }
  }

  #openSession(session: WriteSession, options: CallOptions): Promise<void> {
    const { requireLeader = false } = options;
    return session.open(this, (signal) => super.unary(openSessionMethod, {}, { signal, requireLeader }), options);
  }

  /** Returns `options` with the timeout that remains until `untilMs`. */
  #until(options: CallOptions | undefined, untilMs: number): CallOptions | undefined {
    if (options?.timeoutMs === undefined) return options;
    return { ...options, timeoutMs: Math.max(untilMs - this.clock.nowMs(), 0) };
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
      await this.#backOff(retries, untilMs, signal, failure);
      request = method.request.decode(bytes);
      limits = { ...options, timeoutMs: untilMs - clock.nowMs() };
    }
  }

  /** Waits before the next attempt. Throws if the call is aborted or reaches `untilMs`. */
  async #backOff(retries: number, untilMs: number, signal: AbortSignal | undefined, failure: unknown): Promise<void> {
    const { clock } = this;
    const delayMs = backoffDelayMs(retryBackoff, retries);
    await pause(clock, Math.min(delayMs, Math.max(untilMs - clock.nowMs(), 0)), signal);
    signal?.throwIfAborted();
    // A member without a leader would reject immediately instead of timing out.
    if (clock.nowMs() >= untilMs) throw timeoutError(failure);
  }
}

/**
 * A copy of a write's request, because the caller may modify its buffers as soon as the call
 * returns. The log entry of the first attempt serves as that copy if it already exists.
 */
class SavedRequest<Request> {
  private readonly method: Unary<Request, unknown>;
  private readonly isEntry: boolean;
  private readonly bytes: Buffer;

  constructor(method: Unary<Request, unknown>, request: Request, entry: Buffer | undefined) {
    this.method = method;
    // The entry of a grant has the lease ID that the member chose.
    this.isEntry = entry !== undefined && method.path !== leaseService.methods.leaseGrant.path;
    this.bytes = this.isEntry ? entry! : method.request.encode(request);
  }

  decode(): Request {
    const { method, bytes } = this;
    if (!this.isEntry) return method.request.decode(bytes);
    return InternalRaftRequest.decode(bytes)[identifiedMethods.get(method.path)!.property] as Request;
  }
}

function attemptOf(write: RetriableWrite, session: WriteSession): WriteAttempt {
  return { requestId: write.send(session), entry: undefined };
}

/** Creates a timeout error that includes the last failure. */
function timeoutError(cause: unknown): Error {
  const explanation = cause instanceof Error ? cause.message : String(cause);
  return deadlineError({ endpoint, sent: true, cause, explanation });
}
