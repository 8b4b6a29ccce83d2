/** Runs a client's calls: endpoint selection, login, retries and deadlines. */
import type { Clock } from '@quorate/base';
import {
  emptyBytes,
  encodeIdentifiedWrite,
  identifiedMethods,
  KvError,
  type MethodInfo,
  openSessionMethod,
  ResponseHeader,
  Status,
  services,
} from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import { checkNames } from '../common/check-options.ts';
import {
  ClosedError,
  deadlineError,
  endedByMember,
  errorText,
  isTimeout,
  kvCodeOf,
  publicError,
  RpcError,
} from '../common/errors.ts';
import { messageFirst } from '../common/logger.ts';
import { systemClock, systemRandom } from '../common/system.ts';
import type { Limits } from '../common/time-limits.ts';
import { callChannel, traceCall } from '../common/tracing.ts';
import type { Attempt, Channel } from '../transport/channel.ts';
import { parseEndpoint } from '../transport/endpoint.ts';
import { defaultTransport } from '../transport/transport.ts';
import { grpcBytesMax } from '../transport/transport-options.ts';
import { BidiStreams, isConnectionLost } from './bidi.ts';
import { type CallOptions, callNames } from './call-options.ts';
import { isRead, isRejectedByLearner, isRetryable, type RetryMode, reachMaxMs } from './call-retry.ts';
import type { BidiCall, Caller } from './caller.ts';
import type { ClientOptions } from './client-options.ts';
import { Turns } from './conflict-turns.ts';
import { EndpointPool, type Slot, type WaitLimits } from './endpoint-pool.ts';
import { anonymous, type Credentials, Identity } from './login.ts';
import { RetriableWrite } from './retriable-write.ts';
import { SharedLeases } from './ttl-leases.ts';
import { type OpenSession, WriteSession } from './write-session.ts';

const attemptsMax = 100;
/** Maximum time spent diagnosing a timeout. */
const explainMaxMs = 250;
const { authenticate } = services.auth.methods;
const memberStatus = services.maintenance.methods.status;

/** State shared by all attempts of a call. */
interface Call {
  readonly path: string;
  readonly bytes: Buffer;
  readonly options: CallOptions;
  waitLimits: WaitLimits;
  readonly only: Slot | undefined;
  readonly mode: RetryMode;
  readonly isRead: boolean;
  /** Set for a write that may get a request ID. */
  readonly write: RetriableWrite | undefined;
}

/** Makes one attempt of a call. */
type SendAttempt<Reply> = (slot: Slot, call: Call, attempt: Attempt) => Promise<Reply>;

/** Runs the calls of one client. */
export class Calls implements Caller {
  readonly clock: Clock;
  readonly turns: Turns = new Turns();
  readonly sharedLeases: SharedLeases;
  readonly acceptsLargeResponses: boolean;
  readonly #pool: EndpointPool;
  readonly #identity: Identity;
  readonly #streams: BidiStreams;
  readonly #logger: ClientOptions['logger'];
  readonly #timeoutMs: number | undefined;
  readonly #requestBytesMax: number;
  /** The diagnosis in progress, shared by calls that time out together. */
  #explanation: Promise<string> | undefined;

  constructor(options: ClientOptions) {
    this.clock = options.clock ?? systemClock;
    this.sharedLeases = new SharedLeases(this.clock);
    // A custom transport has its own size limit, which is unknown here.
    this.acceptsLargeResponses = !options.transport && (options.responseBytesMax ?? grpcBytesMax) >= grpcBytesMax;
    this.#logger = messageFirst(options.logger);
    // JavaScript callers may pass null.
    this.#timeoutMs = options.timeoutMs ?? undefined;
    this.#requestBytesMax = options.requestBytesMax ?? 2 * 1024 * 1024;
    this.#pool = new EndpointPool({
      endpoints: options.endpoints.map(parseEndpoint),
      open: options.transport ?? defaultTransport(options),
      clock: this.clock,
      random: options.random ?? systemRandom,
      dialTimeoutMs: options.dialTimeoutMs ?? 2_000,
      onFailure: (endpoint, error) =>
        this.#logger?.debug('endpoint failed', { endpoint: endpoint.text, error: String(error) }),
      onOutage: (endpoint, error) =>
        this.#logger?.warn('no endpoint is reachable', { endpoint: endpoint.text, error: errorText(error) }),
    });
    this.#identity = new Identity(options, this.clock, (name, password, limits) =>
      this.#authenticate(name, password, limits),
    );
    this.#streams = new BidiStreams(this.#pool, this.#identity);
  }

  get endpoints(): readonly string[] {
    return this.#pool.endpoints.map((endpoint) => endpoint.text);
  }

  async login(limits: Limits = {}): Promise<void> {
    await this.#identity.find({ timeoutMs: this.#timeoutMs, ...limits });
  }

  // Not async, so that a response reaches its caller before messages that the member sent later.
  unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options: CallOptions = {},
  ): Promise<Response> {
    const send = method.requestStream ? sendStreaming : sendUnary;
    const read = (bytes: Buffer): Response => withHeader(method.response.decode(bytes));
    const start = (): Call => this.#start(method, request, options);
    if (!callChannel.hasSubscribers) return this.#withRetries(start, send, read);
    return traceCall(method.path, false, () => this.#withRetries(start, send, read));
  }

  async *serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options: CallOptions = {},
  ): AsyncGenerator<Response, void, undefined> {
    const start = (): Call => this.#start(method, request, options);
    const { messages, first } = await this.#withRetries(start, beginStream, (begun) => begun);
    try {
      for (let next = first; next.done !== true; next = await messages.next()) yield method.response.decode(next.value);
    } catch (failure) {
      throw withStack(publicError(failure));
    } finally {
      await messages.return?.();
    }
  }

  async bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options: CallOptions = {},
  ): Promise<BidiCall<Request, Response>> {
    // The default timeout does not apply: only the stream's owner knows how long to wait.
    const { waitLimits, only } = this.#routing(options, options.timeoutMs ?? Number.POSITIVE_INFINITY);
    options.signal?.throwIfAborted();
    const credentials = this.#identity.credentials ?? (await this.#logIn({ waitLimits }));
    const slot = this.#pool.ready(only) ?? (await this.#acquire({ waitLimits, only }));
    const stream = slot.channel!.bidiStream(method.path, this.#attempt({ options, waitLimits }, credentials));
    return this.#streams.adopt(method, { slot, credentials, stream });
  }

  close(): void {
    this.#pool.close();
    this.#streams.close();
  }

  /** Makes attempts until one succeeds or the failure is not retryable. */
  async #withRetries<Reply, Result>(
    start: () => Call,
    send: SendAttempt<Reply>,
    read: (reply: Reply) => Result,
  ): Promise<Result> {
    const call = start();
    let wasSent = false;
    try {
      for (let attempt = 1; ; attempt += 1) {
        const credentials = this.#credentialsOf(call) ?? (await this.#logIn(call));
        const slot = this.#pool.ready(call.only) ?? (await this.#acquire(call));
        const sentMs = this.clock.nowMs();
        try {
          const opening = this.#openSession(slot, call, credentials, sentMs);
          if (opening !== undefined) await opening;
          const reply = await send(slot, call, this.#attempt(call, credentials));
          this.#pool.succeeded(slot);
          this.#identity.accepted(credentials);
          call.write?.succeeded(sentMs);
          return read(reply);
        } catch (failure) {
          if (isTimeout(failure)) {
            if ((slot.pendingSinceMs ?? sentMs + 1) <= sentMs) this.#pool.unresponsive(slot);
            throw withStack(await this.#explain(failure as RpcError, { call, tookMs: this.clock.nowMs() - sentMs }));
          }
          if (isErrorResponse(failure)) this.#pool.succeeded(slot);
          if (attempt < attemptsMax && this.#identity.isStale(credentials, failure)) continue;
          if (isLostInFlight(failure)) this.#extendReach(call, sentMs);
          const verdict = call.write?.failed(
            failure,
            this.clock.nowMs() < (call.waitLimits.reachByMs ?? Number.POSITIVE_INFINITY),
          );
          if (verdict === 'resend') continue;
          const isLast = attempt >= attemptsMax && call.waitLimits.isUnbounded !== true;
          const needsVoter = this.#pool.endpoints.length > 1 && call.mode !== 'never' && isRejectedByLearner(failure);
          const mayRetry = verdict === undefined ? isRetryable(failure, call) : verdict === 'retry';
          if (isLast || !(needsVoter || mayRetry)) throw withStack(publicError(failure));
          const isUnsent = call.write?.isSent === false || (failure instanceof RpcError && !failure.sent);
          wasSent ||= !call.isRead && !needsVoter && !isUnsent;
          this.#pool.failed(slot, failure);
          this.#logger?.debug('retrying a call', { path: call.path, endpoint: slot.endpoint.text, attempt });
        }
      }
    } catch (error) {
      const reported = call.write?.errorOf(error) ?? error;
      if (reported !== error) throw withStack(reported);
      throw wasSent ? asSent(error) : error;
    } finally {
      call.write?.end();
    }
  }

  /** Returns the promise, if any, that a write must await before it is sent. */
  #openSession(slot: Slot, call: Call, credentials: Credentials, nowMs: number): Promise<void> | undefined {
    if (call.write === undefined) return undefined;
    slot.session ??= new WriteSession(this.clock, slot.endpoint.text);
    if (!call.write.begin(slot.session, nowMs) || slot.channel!.carriesAnyPath !== true) return undefined;
    const attempt = this.#attempt(call, credentials);
    return slot.session.open(slot.channel, sessionOpener(slot.channel!, attempt), attempt);
  }

  /** Refunds the time that a call has waited on a connection that was then lost. */
  #extendReach(call: Call, sentMs: number): void {
    const { reachByMs } = call.waitLimits;
    if (reachByMs === undefined) return;
    call.waitLimits = { ...call.waitLimits, reachByMs: reachByMs + this.clock.nowMs() - sentMs };
  }

  #start<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options: CallOptions,
  ): Call {
    const routing = this.#routing(options, options.timeoutMs ?? this.#timeoutMs);
    options.signal?.throwIfAborted();
    const message = method.request.create(request);
    const bytes = method.request.encode(message);
    if (bytes.length > this.#requestBytesMax) throw tooLarge(bytes.length, this.#requestBytesMax);
    const mode = options.retry ?? 'safe';
    const isReadOnly = isRead(method, message);
    const mayHaveId = !isReadOnly && mode !== 'never' && identifiedMethods.has(method.path);
    return {
      path: method.path,
      bytes,
      options,
      ...routing,
      mode,
      isRead: isReadOnly,
      write: mayHaveId ? new RetriableWrite(options) : undefined,
    };
  }

  #routing(options: CallOptions, timeoutMs: number | undefined): Pick<Call, 'waitLimits' | 'only'> {
    checkNames('a call', options, callNames);
    const now = this.clock.nowMs();
    return {
      waitLimits: {
        deadlineMs:
          timeoutMs === undefined || timeoutMs === Number.POSITIVE_INFINITY ? undefined : now + Number(timeoutMs),
        reachByMs: timeoutMs === undefined ? now + reachMaxMs : undefined,
        isUnbounded: options.timeoutMs === Number.POSITIVE_INFINITY,
        signal: options.signal,
      },
      only: options.endpoint === undefined ? undefined : this.#pool.slotOf(parseEndpoint(options.endpoint)),
    };
  }

  /** Returns the credentials for the call, or undefined if the client has to log in first. */
  #credentialsOf({ path }: Call): Credentials | undefined {
    return path === authenticate.path ? anonymous : this.#identity.credentials;
  }

  #logIn({ waitLimits: { deadlineMs, reachByMs, signal } }: Pick<Call, 'waitLimits'>): Promise<Credentials> {
    const unbounded = reachByMs === undefined ? Number.POSITIVE_INFINITY : undefined;
    const timeoutMs = deadlineMs === undefined ? unbounded : Math.max(deadlineMs - this.clock.nowMs(), 0);
    return this.#identity.find({ timeoutMs, signal });
  }

  async #authenticate(name: string, password: string, limits: Limits): Promise<string | undefined> {
    try {
      // Always retried: a second login only creates a second token, which is harmless.
      return (await this.unary(authenticate, { name, password }, { ...limits, retry: 'always' })).token;
    } catch (error) {
      if (error instanceof KvError && error.code === 'authNotEnabled') return undefined;
      throw error;
    }
  }

  async #acquire({ only, waitLimits }: Pick<Call, 'waitLimits' | 'only'>): Promise<Slot> {
    try {
      return await this.#pool.acquire(only, waitLimits);
    } catch (error) {
      throw withStack(publicError(error));
    }
  }

  /**
   * Adds the status of the members to a timeout error, spending at most 10% of the call's duration.
   */
  async #explain(failure: RpcError, { call, tookMs }: { call: Call; tookMs: number }): Promise<RpcError> {
    // Status requests need a login.
    if (call.path === memberStatus.path || this.#identity.credentials === undefined) return failure;
    const timeoutMs = Math.min(tookMs / 10, explainMaxMs);
    const endpoints = call.only === undefined ? this.endpoints : [call.only.endpoint.text];
    this.#explanation ??= explainOutage(this, endpoints, timeoutMs).finally(() => {
      this.#explanation = undefined;
    });
    const { endpoint, sent } = failure;
    return deadlineError({ endpoint, sent, cause: failure.cause, explanation: await this.#explanation });
  }

  #attempt({ options, waitLimits }: Pick<Call, 'options' | 'waitLimits'>, credentials: Credentials): Attempt {
    const { deadlineMs } = waitLimits;
    return {
      timeoutMs: deadlineMs === undefined ? undefined : Math.max(deadlineMs - this.clock.nowMs(), 0),
      signal: options.signal,
      metadata: options.requireLeader === true ? { ...credentials, hasleader: 'true' } : credentials,
    };
  }
}

/** Fills in a missing header with default values, as protobuf does for other missing fields. */
function withHeader<Response>(response: Response): Response {
  const reply = response as { header?: ResponseHeader | undefined };
  if (reply.header === undefined && 'header' in reply) reply.header = ResponseHeader.create();
  return response;
}

/** Sends a unary request. A write gets a request ID if the endpoint's session provides one. */
const sendUnary: SendAttempt<Buffer> = ({ channel, session }, { path, bytes, write }, attempt) => {
  const id = write?.send(session!);
  if (id === undefined) return channel!.unary(path, bytes, attempt);
  const method = identifiedMethods.get(path)!;
  return channel!.unary(method.path, encodeIdentifiedWrite(method, id, bytes), attempt);
};

function sessionOpener(channel: Channel, { metadata }: Attempt): OpenSession {
  const { path, response } = openSessionMethod;
  return async (signal) =>
    response.decode(await channel.unary(path, emptyBytes, { timeoutMs: undefined, signal, metadata }));
}

/** Sends one request on a bidirectional stream and returns the first response. */
const sendStreaming: SendAttempt<Buffer> = async ({ channel, endpoint }, { path, bytes }, attempt) => {
  const stream = channel!.bidiStream(path, attempt);
  stream.send(bytes);
  for await (const reply of stream.responses) return reply;
  throw endedByMember(endpoint.text);
};

/**
 * Resolves with the first message. Until it arrives, the stream can be retried on another endpoint.
 */
const beginStream: SendAttempt<{ messages: AsyncIterator<Buffer>; first: IteratorResult<Buffer> }> = async (
  { channel },
  { path, bytes },
  attempt,
) => {
  const messages = channel!.serverStream(path, bytes, attempt)[Symbol.asyncIterator]();
  return { messages, first: await messages.next() };
};

/** Returns true for an error response, which shows that the member is reachable. */
function isErrorResponse(failure: unknown): boolean {
  return failure instanceof RpcError && failure.sent && !isConnectionLost(failure) && !isTimeout(failure);
}

/** Returns true if the connection was lost while the request was in flight. */
function isLostInFlight(failure: unknown): boolean {
  return isConnectionLost(failure) && (failure as RpcError).sent && kvCodeOf(failure) === undefined;
}

/** Marks the last error of a write as sent, because an earlier attempt may have taken effect. */
function asSent(error: unknown): unknown {
  if (!(error instanceof RpcError) || error.sent) return error;
  if (error instanceof ClosedError) return new ClosedError({ details: error.details, sent: true });
  const { status, details, endpoint, message, cause } = error;
  return withStack(Object.assign(new RpcError({ status, details, endpoint, sent: true }, { cause }), { message }));
}

function tooLarge(sizeBytes: number, maxBytes: number): RpcError {
  const details = `trying to send message larger than max (${sizeBytes} vs. ${maxBytes})`;
  return new RpcError({ status: Status.RESOURCE_EXHAUSTED, details, endpoint: '', sent: false });
}

/** Queries the status of each endpoint and returns a one-line summary. Never rejects. */
async function explainOutage(caller: Caller, endpoints: readonly string[], timeoutMs: number): Promise<string> {
  const leaders = new Set<boolean>();
  const found = await Promise.all(
    endpoints.map(async (endpoint) => {
      try {
        const { leader } = await caller.unary(memberStatus, {}, { endpoint, timeoutMs, retry: 'never' });
        leaders.add(leader !== 0n);
        return `${endpoint} is reachable${leader === 0n ? ' but has no leader' : ''}`;
      } catch (error) {
        return `${endpoint} is unreachable (${error instanceof RpcError ? error.details : String(error)})`;
      }
    }),
  );
  const isLeaderless = leaders.has(false) && !leaders.has(true);
  return `${isLeaderless ? 'the cluster has no leader; ' : ''}${found.join(', ')}`;
}
