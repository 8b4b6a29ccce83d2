/** The calls of a channel within one process, which deliver responses and errors to their callers. */
import { type Clock, Deferred } from '@quorate/base';
import { RpcError } from '@quorate/client';
import {
  type Attempt,
  type AttemptListener,
  boundedPageHeader,
  deadlineError,
  embeddedEndpoint as endpoint,
  ReadAhead,
  valuesOnlyHeader,
} from '@quorate/client/internal';
import { KvError, PutResponse, RangeResponse, Status } from '@quorate/proto';
import {
  CallGroup,
  type CallGroupOptions,
  type Reply,
  type ResponseMemory,
  type RpcStatus,
  ServedCall,
  type ServerStream,
  type ServiceMethod,
} from '@quorate/rpc';
import { type Credentials, OwnMetadata } from '../auth/access.ts';

/** A call that is passed on for another process. */
export interface ForwardedAttempt extends Attempt {
  /** The memory of that process's call, which holds the request and will hold the response. */
  readonly memory?: ResponseMemory | undefined;
  /** That process's connection, whose writes wait separately from those of other processes. */
  readonly connection?: unknown;
}

/** A response of this size takes no more memory than its caller holds anyway. */
const unheldBytesMax = 1_024;

const noMetadata = new OwnMetadata();
const requireLeader = new OwnMetadata({ hasleader: 'true' });
const valuesOnly = new OwnMetadata({ [valuesOnlyHeader]: 'true' });
const requireLeaderValuesOnly = new OwnMetadata({ hasleader: 'true', [valuesOnlyHeader]: 'true' });
const boundedPage = new OwnMetadata({ [boundedPageHeader]: 'true' });
const requireLeaderBoundedPage = new OwnMetadata({ hasleader: 'true', [boundedPageHeader]: 'true' });

export class ChannelCalls extends CallGroup {
  readonly clock: Clock;
  /** Undefined for the embedding application. */
  readonly credentials: Credentials | undefined;
  readonly onStreamMessage: (() => void) | undefined;

  constructor(options: CallGroupOptions, credentials: Credentials | undefined, onStreamMessage?: () => void) {
    super(options);
    this.clock = options.clock;
    this.credentials = credentials;
    this.onStreamMessage = onStreamMessage;
  }
}

/** Uses `private` because `#` fields slow down construction. */
export abstract class ChannelCall extends ServedCall {
  readonly signal: AbortSignal | undefined;
  /** Whether it is a write that waits to be proposed, and so has no effect if it ends now. */
  isQueued = false;
  declare protected readonly group: ChannelCalls;
  private readonly forwarded: ResponseMemory | undefined;
  private readonly origin: unknown;
  private readonly onAbort: (() => void) | undefined;

  constructor(calls: ChannelCalls, method: ServiceMethod, attempt: ForwardedAttempt) {
    const { metadata, timeoutMs, signal, memory, connection } = attempt;
    super(calls, method, calls.credentials?.metadata ?? ownMetadataOf(metadata), timeoutMs);
    this.signal = signal;
    this.forwarded = memory;
    this.origin = connection;
    // Node.js would wrap a listener object in a closure that V8 allocates in the old generation.
    this.onAbort = signal && this.handleAbort.bind(this);
    signal?.addEventListener('abort', this.onAbort!);
  }

  get peer(): string {
    return endpoint;
  }

  get commonName(): string | undefined {
    return this.group.credentials?.commonName;
  }

  override get connection(): unknown {
    return this.origin ?? this.group;
  }

  get embedded(): this {
    return this;
  }

  override get memory(): ResponseMemory | undefined {
    return this.forwarded ?? this.reserved;
  }

  /** Its request is always complete. A write that has not run yet waits for the member, not its caller. */
  override get isUploading(): boolean {
    return false;
  }

  /** Whether a write has to wait for the byte budget. A forwarded one has already done so. */
  get needsAdmission(): boolean {
    return this.reserved !== undefined && this.forwarded === undefined;
  }

  /** Runs the handler with an encoded request. */
  receive(request: Buffer): void {
    try {
      this.run(this.method.request.decode(request));
    } catch (error) {
      this.crash(error);
    }
  }

  /** Handles the abort event of the caller's signal. */
  handleAbort(): void {
    this.drop(this.signal?.reason);
  }

  override expire(): void {
    this.drop(deadlineError({ endpoint, sent: this.isSent }));
  }

  /** Fails the call because the member has stopped. */
  stop(): void {
    const details = 'the member has stopped';
    this.drop(new RpcError({ status: Status.UNAVAILABLE, details, endpoint, sent: this.isSent }));
  }

  override close(): void {
    this.signal?.removeEventListener('abort', this.onAbort!);
    super.close();
  }

  protected sendError({ code: status, message: details }: RpcStatus, error: unknown): void {
    // An etcd error is recreated from its message.
    const cause = error instanceof KvError ? undefined : { cause: error };
    const failure = new RpcError({ status, details, endpoint, sent: true }, cause);
    this.close();
    // A retry loop must not block the event loop, which runs the work that frees space or memory.
    if (status === Status.RESOURCE_EXHAUSTED) this.group.clock.soon(() => this.reject(failure));
    else this.reject(failure);
  }

  protected abstract reject(error: unknown): void;

  private get isSent(): boolean {
    return !this.isReceiving && !this.isQueued;
  }

  /** Cancels the handler, and passes `error` to the caller as it is. */
  private drop(error: unknown): void {
    if (this.isOver) return;
    this.close();
    this.reject(error);
  }
}

abstract class UnaryCall extends ChannelCall implements Reply<unknown> {
  ok(response: unknown): void {
    this.encoded(this.method.response.encode(response));
  }

  abstract encoded(bytes: Buffer): void;

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces));
  }
}

export class EncodedCall extends UnaryCall {
  readonly response: Deferred<Buffer> = new Deferred<Buffer>();

  encoded(bytes: Buffer): void {
    if (!this.respond()) return;
    this.close();
    this.response.resolve(bytes);
  }

  protected reject(error: unknown): void {
    this.response.reject(error);
  }
}

/** A call through `InProcessChannel`. */
export class DecodedCall extends UnaryCall {
  private readonly listener: AttemptListener;
  /** The response or a promise of it, if the call has ended before {@link promise}. */
  private outcome: unknown = undefined;
  private resolve: ((outcome: unknown) => void) | undefined = undefined;

  constructor(calls: ChannelCalls, method: ServiceMethod, attempt: Attempt, listener: AttemptListener) {
    super(calls, method, attempt);
    this.listener = listener;
  }

  /** The responses of other methods may share state with the member. */
  get takesMessages(): boolean {
    const { response } = this.method;
    return response === RangeResponse || response === PutResponse;
  }

  /** Returns the outcome. Call it once, after submitting the call: a local read is then complete. */
  promise(): Promise<unknown> {
    return this.outcome === undefined ? this.pending() : Promise.resolve(this.outcome);
  }

  override ok(response: unknown): void {
    if (this.takesMessages) this.deliver(response);
    else super.ok(response);
  }

  encoded(bytes: Buffer): void {
    this.deliver(this.listener.decode(bytes));
  }

  protected reject(error: unknown): void {
    this.settle(this.listener.failed(error));
  }

  private deliver(response: unknown): void {
    if (!this.respond()) return;
    this.close();
    this.listener.succeeded(response);
    const isImmediate = this.resolve === undefined;
    this.settle(isImmediate && this.signal !== undefined ? unlessAbortedNext(response, this.signal) : response);
  }

  private pending(): Promise<unknown> {
    return new Promise((resolve) => {
      this.resolve = resolve;
    });
  }

  private settle(outcome: unknown): void {
    if (this.resolve === undefined) this.outcome = outcome;
    else this.resolve(outcome);
  }
}

/** Carries the outcome of unary calls to their caller in another thread. */
export interface Relay {
  /** Copies the response. If it `isHeld`, the relay must close the call once the caller has received it. */
  respond(call: RelayedCall, response: Buffer | readonly Buffer[], isHeld: boolean): void;
  fail(id: number, error: unknown): void;
}

/** A call from another thread of this process. Closing it cancels it. */
export class RelayedCall extends UnaryCall {
  readonly id: number;
  private readonly relay: Relay;

  constructor(calls: ChannelCalls, method: ServiceMethod, attempt: Attempt, relay: Relay, id: number) {
    super(calls, method, attempt);
    this.relay = relay;
    this.id = id;
  }

  encoded(bytes: Buffer): void {
    this.deliver(bytes, bytes.length);
  }

  override pieces(pieces: readonly Buffer[]): void {
    const sizeBytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    this.deliver(pieces, sizeBytes);
  }

  /** Does nothing, because a response cannot be taken back from the other thread. */
  override evict(): void {}

  protected reject(error: unknown): void {
    this.relay.fail(this.id, error);
  }

  private deliver(response: Buffer | readonly Buffer[], sizeBytes: number): void {
    if (!this.respond()) return;
    const isHeld = this.reserved !== undefined && sizeBytes > unheldBytesMax;
    if (isHeld) this.reserved!.sent(sizeBytes);
    else this.close();
    this.relay.respond(this, response, isHeld);
  }
}

export class StreamCall extends ChannelCall implements ServerStream<unknown> {
  #isFull = false;
  #onDrain: (() => void) | undefined;
  readonly #flow = {
    pause: (): void => {
      this.#isFull = true;
    },
    resume: (): void => {
      if (!this.#isFull) return;
      this.#isFull = false;
      if (!this.isOver) this.#onDrain?.();
    },
    cancel: (): void => this.leave(),
  };
  readonly #unread = new ReadAhead(() => this.#flow);
  readonly responses: ReadAhead['responses'] = this.#unread.responses;

  get queuedBytes(): number {
    return this.#unread.waitingBytes;
  }

  /** Cancels the call for the caller, whose responses end without an error. */
  leave(): void {
    this.responses.drop();
    this.close();
  }

  send(response: unknown): boolean {
    return this.sendEncoded(this.method.response.encode(response));
  }

  sendEncoded(bytes: Buffer): boolean {
    if (!this.isOver) this.#unread.push(bytes);
    this.group.onStreamMessage?.();
    // From here on, the response is the application's memory.
    this.reserved?.sent(0);
    return !this.#isFull;
  }

  onDrain(fn: () => void): void {
    this.#onDrain = fn;
  }

  sendHeaders(): void {}

  end(): void {
    if (!this.respond()) return;
    this.close();
    this.responses.end();
  }

  protected reject(error: unknown): void {
    this.responses.fail(error);
  }
}

function ownMetadataOf(metadata: Attempt['metadata']): OwnMetadata {
  const needsLeader = metadata['hasleader'] === 'true';
  if (metadata[valuesOnlyHeader] === 'true') return needsLeader ? requireLeaderValuesOnly : valuesOnly;
  if (metadata[boundedPageHeader] === 'true') return needsLeader ? requireLeaderBoundedPage : boundedPage;
  return needsLeader ? requireLeader : noMetadata;
}

/** Keeps an immediate response from overtaking an abort right after the call. */
async function unlessAbortedNext(response: unknown, signal: AbortSignal): Promise<unknown> {
  await undefined;
  signal.throwIfAborted();
  return response;
}
