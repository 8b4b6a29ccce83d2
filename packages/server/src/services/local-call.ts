/**
 * Calls of a member's services from its own process, without a network. Requests go in as they are,
 * nothing is encoded on the way in. An answer that the member puts together from stored bytes comes
 * encoded and is decoded into views of those; that of a put comes as it is.
 */
import { FatalError } from '@quorate/base';
import type { CallOptions, ClosedError } from '@quorate/client';
import { failedCall } from '@quorate/client/internal';
import { type Codec, KvError } from '@quorate/proto';
import { cancelCall, listenForCancel, type Metadata, type Reply, type ServerCall } from '@quorate/rpc';
import { type Credentials, OwnMetadata } from '../auth/access.ts';

const noMetadata: Metadata = new OwnMetadata();
const requireLeader: Metadata = new OwnMetadata({ hasleader: 'true' });

/** The name of an embedded member's only endpoint. */
export const endpoint = 'embedded';

/**
 * Calls under way, each linked to its neighbours: a table of them would be old memory that refers
 * to young, one more thing for the collector to go through for each call.
 */
export class OpenCalls {
  /** The error of calls that end because the member is being closed. */
  closedBy: ClosedError | undefined;
  /** Of whom they are made for; undefined for the program that the member runs in. */
  readonly credentials: Credentials | undefined;
  #last: LocalCall | undefined;

  constructor(credentials?: Credentials) {
    this.credentials = credentials;
  }

  add(call: LocalCall): void {
    const last = this.#last;
    call.before = last;
    if (last !== undefined) last.behind = call;
    this.#last = call;
  }

  /** Of a call that was added, once or more often. */
  delete(call: LocalCall): void {
    const { before, behind } = call;
    if (before !== undefined) before.behind = behind;
    if (behind !== undefined) behind.before = before;
    else if (this.#last === call) this.#last = before;
    call.before = undefined;
    call.behind = undefined;
  }

  /** Ends all there are. */
  abort(error: unknown): void {
    for (let call = this.#last; call !== undefined; call = this.#last) call.abort(error);
  }

  /** Ends those that would not end by themselves. */
  abortStreams(error: unknown): void {
    const streams: LocalCall[] = [];
    for (let call = this.#last; call !== undefined; call = call.before) if (call.isStream) streams.push(call);
    for (const stream of streams) stream.abort(error);
  }

  /** The error as a caller gets it. */
  reasonOf(error: unknown): unknown {
    return this.closedBy !== undefined && isStopped(error) ? this.closedBy : answerable(error);
  }
}

/** The error of a member that stops; locks and elections wrap it. */
function isStopped(error: unknown): boolean {
  const cause = error instanceof Error && !(error instanceof KvError) ? error.cause : error;
  return cause instanceof KvError && cause.code === 'stopped';
}

/** The method as a call sees it. */
export interface LocalMethod<Res> {
  readonly path: string;
  readonly response: Codec<Res>;
}

/**
 * The side of a call that a service sees. Private by keyword and not by #, as Writer is: one is
 * made per call.
 */
export abstract class LocalCall implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly timeoutMs: number | undefined;
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  /** Lets go of a deadline or a signal, for calls that have one. */
  release: (() => void) | undefined;
  /** Neighbours among the calls under way. */
  before: LocalCall | undefined;
  behind: LocalCall | undefined;
  protected readonly calls: OpenCalls;

  /** Is among `calls` until it is settled. */
  constructor(calls: OpenCalls, path: string, options: CallOptions | undefined) {
    this.path = path;
    this.timeoutMs = options?.timeoutMs;
    const ownMetadata = options?.requireLeader === true ? requireLeader : noMetadata;
    this.metadata = calls.credentials?.metadata ?? ownMetadata;
    this.calls = calls;
    calls.add(this);
  }

  abstract get isStream(): boolean;

  /** Ends it from outside: the caller gets the error, and the service is cancelled. */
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

/** A call with one answer. */
export class LocalUnary<Res> extends LocalCall implements Reply<Res> {
  readonly promise: Promise<Res>;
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
    // Its caller has an error already, and nobody would wait for this one.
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

/** A FatalError is no answer: it ends the member. */
function answerable(error: unknown): unknown {
  if (error instanceof FatalError) throw error;
  return error;
}
