/**
 * In-process calls to a member's services. Requests are passed as objects, without encoding.
 * Responses built from stored bytes arrive encoded and are decoded into views of those bytes. A
 * put's response is passed as an object.
 */
import { FatalError } from '@quorate/base';
import type { CallOptions, ClosedError } from '@quorate/client';
import { failedCall } from '@quorate/client/internal';
import { type Codec, KvError, type RequestId } from '@quorate/proto';
import { cancelCall, listenForCancel, type Metadata, type Reply, type ServerCall } from '@quorate/rpc';
import { type Credentials, OwnMetadata } from '../auth/access.ts';

const noMetadata: Metadata = new OwnMetadata();
const requireLeader: Metadata = new OwnMetadata({ hasleader: 'true' });

/** The name of an embedded member's only endpoint. */
export const endpoint = 'embedded';

/**
 * The calls in flight, as an intrusive linked list. A Set would live in the old generation and
 * point to young objects, which adds GC work for every call.
 */
export class OpenCalls {
  /** The error for calls that fail because the member is closing. */
  closedBy: ClosedError | undefined;
  /** Credentials that the calls run with. Undefined for the embedding application. */
  readonly credentials: Credentials | undefined;
  #last: LocalCall | undefined;

  constructor(credentials?: Credentials) {
    this.credentials = credentials;
  }

  add(call: LocalCall): void {
    const last = this.#last;
    call.previous = last;
    if (last !== undefined) last.next = call;
    this.#last = call;
  }

  /** Removes a call. Safe to call more than once. */
  delete(call: LocalCall): void {
    const { previous, next } = call;
    if (previous !== undefined) previous.next = next;
    if (next !== undefined) next.previous = previous;
    else if (this.#last === call) this.#last = previous;
    call.previous = undefined;
    call.next = undefined;
  }

  /** Aborts all calls. */
  abort(error: unknown): void {
    for (let call = this.#last; call !== undefined; call = this.#last) call.abort(error);
  }

  /** Aborts the streaming calls, which would otherwise stay open. */
  abortStreams(error: unknown): void {
    const streams: LocalCall[] = [];
    for (let call = this.#last; call !== undefined; call = call.previous) if (call.isStream) streams.push(call);
    for (const stream of streams) stream.abort(error);
  }

  /** Translates a service's error into the one that the caller sees. */
  reasonOf(error: unknown): unknown {
    return this.closedBy !== undefined && isStopped(error) ? this.closedBy : rethrowIfFatal(error);
  }
}

/** Whether `error` means that the member is stopping. Locks and elections wrap that error. */
function isStopped(error: unknown): boolean {
  const cause = error instanceof Error && !(error instanceof KvError) ? error.cause : error;
  return cause instanceof KvError && cause.code === 'stopped';
}

/** The parts of a method descriptor that an in-process call needs. */
export interface LocalMethod<Res> {
  readonly path: string;
  readonly response: Codec<Res>;
}

/**
 * The server side of an in-process call. One is allocated per call, so members use the `private`
 * keyword, which is cheaper than `#` fields.
 */
export abstract class LocalCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  /** Clears the deadline timer and abort listener, if the call has them. */
  release: (() => void) | undefined;
  /** Links in the list of open calls. */
  previous: LocalCall | undefined;
  next: LocalCall | undefined;
  protected readonly calls: OpenCalls;

  /** Registers the call in `calls` until it settles. */
  constructor(calls: OpenCalls, path: string, options: CallOptions | undefined) {
    this.path = path;
    this.timeoutMs = options?.timeoutMs;
    const ownMetadata = options?.requireLeader === true ? requireLeader : noMetadata;
    this.metadata = calls.credentials?.metadata ?? ownMetadata;
    this.calls = calls;
    calls.add(this);
  }

  abstract get isStream(): boolean;

  /** Fails the call with `error` and cancels the handler. */
  abstract abort(error: unknown): void;

  get peer(): string {
    return endpoint;
  }

  get commonName(): string | undefined {
    return this.calls.credentials?.commonName;
  }

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  setHeader(): void {}

  setTrailer(): void {}

  protected settle(): void {
    this.calls.delete(this);
    this.release?.();
  }
}

/** An attempt of an in-process write that its caller may retry. */
export interface WriteAttempt {
  readonly requestId: RequestId | undefined;
  /** Set to the encoded InternalRaftRequest when the write is proposed. Must not be modified. */
  entry: Buffer | undefined;
}

/** An in-process unary call. */
export class LocalUnary<Res> extends LocalCall implements Reply<Res> {
  readonly promise: Promise<Res>;
  attempt: WriteAttempt | undefined = undefined;
  private resolve!: (response: Res | Promise<never>) => void;
  private readonly response: Codec<Res>;

  constructor(calls: OpenCalls, method: LocalMethod<Res>, options: CallOptions | undefined) {
    super(calls, method.path, options);
    this.promise = new Promise((resolve) => {
      this.resolve = resolve;
    });
    this.response = method.response;
  }

  get takesMessages(): boolean {
    return true;
  }

  get isStream(): boolean {
    return false;
  }

  get requestId(): RequestId | undefined {
    return this.attempt?.requestId;
  }

  proposed(entry: Buffer): void {
    if (this.attempt !== undefined) this.attempt.entry = entry;
  }

  ok(response: Res): void {
    this.settle();
    this.resolve(response);
  }

  encoded(bytes: Buffer): void {
    this.ok(this.response.decode(bytes));
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  fail(error: unknown): void {
    const reason = this.calls.reasonOf(error);
    // The caller already has an error, and this one would be an unhandled rejection.
    if (this.cancelled) return;
    this.settle();
    this.resolve(failedCall(reason));
  }

  abort(error: unknown): void {
    this.settle();
    this.resolve(failedCall(error));
    cancelCall(this);
  }
}

/** Rethrows a FatalError, which must stop the member instead of reaching a caller. */
function rethrowIfFatal(error: unknown): unknown {
  if (error instanceof FatalError) throw error;
  return error;
}
