/**
 * Sends requests to a member's services, below the client and its retries. It tracks the open ones,
 * because a running member must eventually respond to each.
 */
import { FatalError, type MemberId, silentMeter } from '@quorate/base';
import { KvError, type KvErrorCode, type MethodInfo, type MoveLeaderResponse, services } from '@quorate/proto';
import type { ClientStream, ServerCall, ServiceMethod } from '@quorate/rpc';
import { guardedMethods, type Member, memberServices, OwnMetadata } from '@quorate/server';
import type { SimMember } from './sim-member.ts';

/** `down`: the request was not sent. `crashed`: the member died before it responded. */
export type RequestError = KvErrorCode | 'down' | 'crashed' | 'other';

export type Result<Response> =
  | { readonly response: Response; readonly error?: undefined }
  | { readonly response?: undefined; readonly error: RequestError };

type Metadata = ServerCall['metadata'];
type AnyMethod<Request, Response> = MethodInfo<Request, Response, boolean, boolean>;

/** The metadata of a caller with root permissions. */
export const rootMetadata: Metadata = new OwnMetadata();

/** A key that does not exist. Deleting it goes through the log, but needs no space. */
export const probe: { readonly key: Buffer } = { key: Buffer.from('probe') };

/** Errors after which a request may still have taken effect, or may yet do so. */
const ambiguous = /^(timeout|leaderChanged$|stopped$|crashed$|other$)/;

export function isAmbiguous(error: RequestError): boolean {
  return ambiguous.test(error);
}

export class Requests {
  readonly #open = new Set<{ readonly host: SimMember; readonly path: string }>();
  readonly #handlers = new WeakMap<Member, Map<string, ServiceMethod>>();

  /** Describes the oldest request that is still open, if any. */
  get unanswered(): string | undefined {
    for (const { host, path } of this.#open) return `a response from ${host.name} to ${path}`;
    return undefined;
  }

  /** Resolves with the first response. A paused member receives the request when it resumes. */
  send<Request, Response>(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    request: Partial<Request>,
    metadata: Metadata = rootMetadata,
  ): Promise<Result<Response>> {
    return new Promise((resolve) => {
      const open = { host, path: method.path };
      this.#open.add(open);
      this.stream(host, method, request, metadata, (result) => {
        this.#open.delete(open);
        resolve(result);
        return false;
      });
    });
  }

  /** Asks `host` to transfer its leadership. */
  moveLeader(host: SimMember, targetID: MemberId): Promise<Result<MoveLeaderResponse>> {
    return this.send(host, services.maintenance.methods.moveLeader, { targetID });
  }

  /**
   * Calls `receive` with each response until it returns false, and with the error that ends the
   * call. Returns a function that cancels the call.
   */
  stream<Request, Response>(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    request: Partial<Request>,
    metadata: Metadata,
    receive: (result: Result<Response>) => boolean,
  ): () => void {
    const member = host.running;
    if (member === undefined) {
      receive({ error: 'down' });
      return () => {};
    }
    const call = new Call(host, method, metadata, receive);
    host.process!.guard(() => call.start(this.#handlerOf(host, member, method.path), method.request.create(request)))();
    return () => call.cancel();
  }

  #handlerOf(host: SimMember, member: Member, path: string): ServiceMethod {
    let handlers = this.#handlers.get(member);
    if (handlers === undefined) {
      handlers = new Map(memberServices(member).map((method) => [method.path, method]));
      this.#handlers.set(member, handlers);
    }
    if (!handlers.has(path)) {
      // The methods of exactly-once writes exist only behind the guards of the client port.
      const options = { clock: host.clock.forProcess(host.process!.guard), meter: silentMeter, guards: [] };
      const guarded = guardedMethods(member, [...handlers.values()], options);
      guarded.stop();
      for (const method of guarded.methods) if (!handlers.has(method.path)) handlers.set(method.path, method);
    }
    return handlers.get(path)!;
  }
}

/** The server's side of a call: its context, and its reply or response stream. */
class Call<Request, Response> implements ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly peer = 'simulator';
  readonly timeoutMs = undefined;
  readonly commonName = undefined;
  readonly queuedBytes = 0;
  cancelled = false;
  readonly #host: SimMember;
  readonly #process: NonNullable<SimMember['process']>;
  readonly #method: AnyMethod<Request, Response>;
  readonly #receive: (result: Result<Response>) => boolean;
  readonly #cancelListeners: (() => void)[] = [];

  constructor(
    host: SimMember,
    method: AnyMethod<Request, Response>,
    metadata: Metadata,
    receive: (result: Result<Response>) => boolean,
  ) {
    this.path = method.path;
    this.metadata = metadata;
    this.#host = host;
    this.#process = host.process!;
    this.#method = method;
    this.#receive = receive;
    this.#process.onDeath(() => this.#deliver({ error: 'crashed' }));
  }

  start({ kind, handler }: ServiceMethod, request: Request): void {
    let take: (request: Request) => void = () => {};
    const requests: ClientStream<Request> = { onMessage: (fn) => (take = fn), onEnd() {}, pause() {}, resume() {} };
    try {
      (handler as (...args: unknown[]) => void)(kind === 'bidi' ? requests : request, this, this);
      take(request);
    } catch (error) {
      this.fail(error);
    }
  }

  cancel(): void {
    if (this.cancelled) return;
    this.cancelled = true;
    for (const listener of this.#cancelListeners) void this.#process.later(0, listener);
  }

  onCancel(listener: () => void): void {
    this.#cancelListeners.push(listener);
  }

  setHeader(): void {}
  setTrailer(): void {}
  sendHeaders(): void {}
  onDrain(): void {}

  ok(response: Response): void {
    this.#deliver({ response });
  }

  encoded(bytes: Buffer): void {
    this.ok(this.#method.response.decode(Buffer.from(bytes)));
  }

  pieces(pieces: readonly Buffer[]): void {
    this.encoded(Buffer.concat(pieces));
  }

  send(response: Response): boolean {
    this.ok(response);
    return true;
  }

  sendEncoded(bytes: Buffer): boolean {
    this.encoded(bytes);
    return true;
  }

  end(): void {
    this.#deliver({ error: 'other' });
  }

  fail(error: unknown): void {
    // The real server exits on a fatal error. A TypeError is a bug in a handler.
    if (error instanceof FatalError || error instanceof TypeError) this.#host.fail(error, this.#process);
    this.#deliver({ error: error instanceof KvError ? error.code : 'other' });
  }

  #deliver(result: Result<Response>): void {
    if (!this.cancelled && (!this.#receive(result) || result.error !== undefined)) this.cancel();
  }
}
