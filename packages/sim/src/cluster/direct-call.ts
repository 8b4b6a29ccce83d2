/** The member's side of a call that a workload makes without a client or a network. */

import { FatalError } from '@quorate/base';
import { KvError } from '@quorate/proto';
import type { CallGroup, Metadata, Reply, RpcStatus, ServerStream, ServiceMethod } from '@quorate/rpc';
import type { Member } from '@quorate/server';
import { SimCall } from './member-calls.ts';
import type { SimProcess } from './process.ts';
import type { SimMember } from './sim-member.ts';

/** Receives the outcome of a call, until it leaves. */
export interface Caller<Response> {
  /** Returns false to make a stream's handler wait for {@link DirectCall.drain}. */
  receive(response: Response): boolean;
  /** Called when the call fails, or without an error when a stream ends. */
  ended(error?: unknown): void;
}

/** How long a response takes the member's memory. The caller receives it immediately. */
const flushMs = 3;

export class DirectCall<Request, Response> extends SimCall implements Reply<Response>, ServerStream<Response> {
  readonly peer = 'simulator';
  readonly queuedBytes = 0;
  readonly #host: SimMember;
  readonly #process: SimProcess;
  readonly #member: Member;
  #caller: Caller<Response> | undefined;
  #onDrain: (() => void) | undefined;
  #flushedBytes = 0;

  constructor(group: CallGroup, method: ServiceMethod, metadata: Metadata, host: SimMember, caller: Caller<Response>) {
    super(group, method, metadata, undefined);
    this.#host = host;
    this.#process = host.process!;
    this.#member = host.running!;
    this.#caller = caller;
  }

  /** Sends a request. A paused member receives it when it resumes. */
  request(request: Request): void {
    this.#process.guard(() => {
      if (this.hasRequestStream) {
        this.run(this.requests);
        this.guard(() => this.requests.push(request));
      } else this.submit(request, this.method.request.encode(request as never).length);
    })();
  }

  /** Cancels the call for its caller. The member finds out in a later turn. */
  leave(): void {
    this.#caller = undefined;
    if (!this.isOver) void this.#process.later(0, () => this.close());
  }

  drain(): void {
    this.#process.guard(() => this.guard(() => this.#onDrain?.()))();
  }

  override clientProgress(): number {
    return this.#flushedBytes;
  }

  onDrain(fn: () => void): void {
    this.#onDrain = fn;
  }

  encoded(bytes: Buffer): void {
    if (this.respond()) this.#deliver(bytes);
  }

  sendEncoded(bytes: Buffer): boolean {
    return !this.isOver && this.#deliver(bytes);
  }

  end(): void {
    if (!this.respond()) return;
    this.close();
    this.#caller?.ended();
  }

  override fail(error: unknown): void {
    // The real server exits on a fatal error, unless its member is already stopping. A TypeError is a bug in a handler.
    if (error instanceof FatalError && this.#member.parts.live.stopping) super.fail(new KvError('stopped'));
    else if (error instanceof FatalError || error instanceof TypeError) this.#host.fail(error, this.#process);
    else super.fail(error);
  }

  protected sendError(_status: RpcStatus, error: unknown): void {
    this.close();
    this.#caller?.ended(error);
  }

  #deliver(bytes: Buffer): boolean {
    this.reserved?.sent(this.unsentBytes + bytes.length);
    void this.#process.later(flushMs, () => {
      this.#flushedBytes += bytes.length;
      this.reserved?.setUnsent(this.unsentBytes - bytes.length);
      if (this.isOver && this.unsentBytes === 0) this.close();
    });
    return this.#caller?.receive(this.method.response.decode(Buffer.from(bytes)) as Response) ?? true;
  }
}
