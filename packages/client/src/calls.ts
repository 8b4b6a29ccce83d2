/** Runs a client's calls: endpoint selection, login, retries and deadlines. */
import type { Clock } from '@quorate/base';
import { KvError, type MethodInfo, ResponseHeader, Status, services } from '@quorate/proto';
import { BidiStreams, isConnectionLost } from './bidi.ts';
import { type BidiCall, type Caller, type CallOptions, callNames } from './call.ts';
import { isRead, isRefusedByLearner, mayRepeat, type RetryMode } from './call-retry.ts';
import { withStack } from './caller-stack.ts';
import type { Attempt } from './channel.ts';
import { checkNames } from './check-options.ts';
import type { ClientOptions } from './client-options.ts';
import { Turns } from './conflict-turns.ts';
import { parseEndpoint } from './endpoint.ts';
import { EndpointPool, type Patience, type Slot } from './endpoint-pool.ts';
import { ClosedError, deadlineError, endedByMember, errorText, isLate, publicError, RpcError } from './errors.ts';
import { type Claim, Identity, nobody } from './login.ts';
import { explainOutage, statusPath } from './outage.ts';
import { systemClock, systemRandom } from './system.ts';
import type { Limits } from './time-limits.ts';
import { defaultTransport } from './transport.ts';
import { grpcBytesMax } from './transport-options.ts';
import { SharedLeases } from './ttl-leases.ts';

const attemptsMax = 100;
/** How long a call without a timeout waits for a reachable endpoint. */
const reachMaxMs = 10_000;
/** Maximum time spent diagnosing a timeout. */
const explainMaxMs = 250;
const { authenticate } = services.auth.methods;

/** State shared by all attempts of a call. */
interface Call {
  readonly path: string;
  readonly bytes: Buffer;
  readonly options: CallOptions;
  readonly patience: Patience;
  readonly only: Slot | undefined;
  readonly mode: RetryMode;
  readonly isRead: boolean;
}

/** Makes one attempt of a call. */
type Ask<Answer> = (slot: Slot, call: Call, attempt: Attempt) => Promise<Answer>;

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
    this.#logger = options.logger;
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
    const ask = method.requestStream ? firstAnswer : onlyAnswer;
    const read = (bytes: Buffer): Response => withHeader(method.response.decode(bytes));
    return this.#repeat(() => this.#start(method, request, options), ask, read);
  }

  async *serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options: CallOptions = {},
  ): AsyncGenerator<Response, void, undefined> {
    const start = (): Call => this.#start(method, request, options);
    const { answers, first } = await this.#repeat(start, beginStream, (begun) => begun);
    try {
      for (let next = first; next.done !== true; next = await answers.next()) yield method.response.decode(next.value);
    } catch (failure) {
      throw withStack(publicError(failure));
    } finally {
      await answers.return?.();
    }
  }

  async bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options: CallOptions = {},
  ): Promise<BidiCall<Request, Response>> {
    // The default timeout does not apply: only the stream's owner knows how long to wait.
    const { patience, only } = this.#terms(options, options.timeoutMs ?? Number.POSITIVE_INFINITY);
    options.signal?.throwIfAborted();
    const claim = this.#identity.claim ?? (await this.#logIn({ patience }));
    const slot = this.#pool.ready(only) ?? (await this.#acquire({ patience, only }));
    const stream = slot.channel!.bidiStream(method.path, this.#attempt({ options, patience }, claim));
    return this.#streams.adopt(method, { slot, claim, stream });
  }

  close(): void {
    this.#pool.close();
    this.#streams.close();
  }

  /** Makes attempts until one succeeds or the failure is not retryable. */
  async #repeat<Answer, Result>(
    start: () => Call,
    ask: Ask<Answer>,
    read: (answer: Answer) => Result,
  ): Promise<Result> {
    const call = start();
    let wasSent = false;
    try {
      for (let attempt = 1; ; attempt += 1) {
        const claim = this.#claimOf(call) ?? (await this.#logIn(call));
        const slot = this.#pool.ready(call.only) ?? (await this.#acquire(call));
        const sentMs = this.clock.nowMs();
        try {
          const answer = await ask(slot, call, this.#attempt(call, claim));
          this.#pool.worked(slot);
          this.#identity.accepted(claim);
          return read(answer);
        } catch (failure) {
          if (isLate(failure)) {
            if ((slot.unansweredSinceMs ?? sentMs + 1) <= sentMs) this.#pool.silent(slot);
            throw withStack(await this.#explain(failure as RpcError, { call, tookMs: this.clock.nowMs() - sentMs }));
          }
          if (isAnswer(failure)) this.#pool.worked(slot);
          if (attempt < attemptsMax && this.#identity.isStale(claim, failure)) continue;
          const isLast = attempt >= attemptsMax && call.patience.isEndless !== true;
          const isForAnother = this.#pool.endpoints.length > 1 && call.mode !== 'never' && isRefusedByLearner(failure);
          if (isLast || !(isForAnother || mayRepeat(failure, call))) throw withStack(publicError(failure));
          wasSent ||= !call.isRead && !isForAnother && !(failure instanceof RpcError && !failure.sent);
          this.#pool.failed(slot, failure);
          this.#logger?.debug('retrying a call', { path: call.path, endpoint: slot.endpoint.text, attempt });
        }
      }
    } catch (error) {
      throw wasSent ? asSent(error) : error;
    }
  }

  #start<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options: CallOptions,
  ): Call {
    const terms = this.#terms(options, options.timeoutMs ?? this.#timeoutMs);
    options.signal?.throwIfAborted();
    const message = method.request.create(request);
    const bytes = method.request.encode(message);
    if (bytes.length > this.#requestBytesMax) throw tooLarge(bytes.length, this.#requestBytesMax);
    return {
      path: method.path,
      bytes,
      options,
      ...terms,
      mode: options.retry ?? 'safe',
      isRead: isRead(method, message),
    };
  }

  #terms(options: CallOptions, timeoutMs: number | undefined): Pick<Call, 'patience' | 'only'> {
    checkNames('a call', options, callNames);
    const now = this.clock.nowMs();
    return {
      patience: {
        deadlineMs:
          timeoutMs === undefined || timeoutMs === Number.POSITIVE_INFINITY ? undefined : now + Number(timeoutMs),
        reachByMs: timeoutMs === undefined ? now + reachMaxMs : undefined,
        isEndless: options.timeoutMs === Number.POSITIVE_INFINITY,
        signal: options.signal,
      },
      only: options.endpoint === undefined ? undefined : this.#pool.slotOf(parseEndpoint(options.endpoint)),
    };
  }

  /** Returns the credentials for the call, or undefined if the client has to log in first. */
  #claimOf({ path }: Call): Claim | undefined {
    return path === authenticate.path ? nobody : this.#identity.claim;
  }

  #logIn({ patience: { deadlineMs, reachByMs, signal } }: Pick<Call, 'patience'>): Promise<Claim> {
    const endless = reachByMs === undefined ? Number.POSITIVE_INFINITY : undefined;
    const timeoutMs = deadlineMs === undefined ? endless : Math.max(deadlineMs - this.clock.nowMs(), 0);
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

  async #acquire({ only, patience }: Pick<Call, 'patience' | 'only'>): Promise<Slot> {
    try {
      return await this.#pool.acquire(only, patience);
    } catch (error) {
      throw withStack(publicError(error));
    }
  }

  /**
   * Adds the status of the members to a timeout error, spending at most 10% of the call's duration.
   */
  async #explain(failure: RpcError, { call, tookMs }: { call: Call; tookMs: number }): Promise<RpcError> {
    // Status requests need a login.
    if (call.path === statusPath || this.#identity.claim === undefined) return failure;
    const timeoutMs = Math.min(tookMs / 10, explainMaxMs);
    const endpoints = call.only === undefined ? this.endpoints : [call.only.endpoint.text];
    this.#explanation ??= explainOutage(this, endpoints, timeoutMs).finally(() => {
      this.#explanation = undefined;
    });
    const { endpoint, sent } = failure;
    return deadlineError({ endpoint, sent, cause: failure.cause, explanation: await this.#explanation });
  }

  #attempt({ options, patience }: Pick<Call, 'options' | 'patience'>, claim: Claim): Attempt {
    const { deadlineMs } = patience;
    return {
      timeoutMs: deadlineMs === undefined ? undefined : Math.max(deadlineMs - this.clock.nowMs(), 0),
      signal: options.signal,
      metadata: options.requireLeader === true ? { ...claim, hasleader: 'true' } : claim,
    };
  }
}

/** Fills in a missing header with default values, as protobuf does for other missing fields. */
function withHeader<Response>(response: Response): Response {
  const answer = response as { header?: ResponseHeader | undefined };
  if (answer.header === undefined && 'header' in answer) answer.header = ResponseHeader.create();
  return response;
}

const onlyAnswer: Ask<Buffer> = ({ channel }, { path, bytes }, attempt) => channel!.unary(path, bytes, attempt);

/** Sends one request on a bidirectional stream and returns the first response. */
const firstAnswer: Ask<Buffer> = async ({ channel, endpoint }, { path, bytes }, attempt) => {
  const stream = channel!.bidiStream(path, attempt);
  stream.send(bytes);
  for await (const answer of stream.responses) return answer;
  throw endedByMember(endpoint.text);
};

/**
 * Resolves with the first message. Until it arrives, the stream can be retried on another endpoint.
 */
const beginStream: Ask<{ answers: AsyncIterator<Buffer>; first: IteratorResult<Buffer> }> = async (
  { channel },
  { path, bytes },
  attempt,
) => {
  const answers = channel!.serverStream(path, bytes, attempt)[Symbol.asyncIterator]();
  return { answers, first: await answers.next() };
};

/** Returns true for an error response, which shows that the member is reachable. */
function isAnswer(failure: unknown): boolean {
  return failure instanceof RpcError && failure.sent && !isConnectionLost(failure) && !isLate(failure);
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
