/**
 * Runs the calls of a `db` handle whose connection can move. It is the client's ordinary call path,
 * with its retries, over a replica's channel.
 */
import type { Clock, Random } from '@quorate/base';
import { type CallOptions, ClosedError } from '@quorate/client';
import { type Attempt, type BidiStream, Calls, type Channel } from '@quorate/client/internal';
import type { MethodInfo } from '@quorate/proto';
import { endpoint } from '../services/local-call.ts';
import { failingChannel } from './movable-channel.ts';

export interface ReplicaCallerOptions {
  readonly clock: Clock;
  readonly random: Random;
}

/** A replica reconnects itself, so the pool has no other endpoint to try after this timeout. */
const dialTimeoutMs = 3_600_000;

export class ReplicaCaller extends Calls {
  readonly #channel: HandleChannel;

  constructor(replica: Channel, { clock, random }: ReplicaCallerOptions) {
    const channel = new HandleChannel(replica);
    const limits = { dialTimeoutMs, requestBytesMax: Number.POSITIVE_INFINITY };
    super({ ...limits, clock, random, endpoints: [`unix:${endpoint}`], transport: () => channel });
    this.#channel = channel;
  }

  override get endpoints(): readonly string[] {
    return [endpoint];
  }

  override unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    if (options?.endpoint === undefined) return super.unary(method, request, options);
    // As with any embedded member, every endpoint means this replica.
    const { endpoint: _, ...others } = options;
    return super.unary(method, request, others);
  }

  /** Rejects new calls and ends streams. Calls that the closing replica fails get ClosedError. */
  override close(): void {
    this.#channel.end(new ClosedError({ details: 'the member is closed', sent: true }));
    super.close();
  }

  /** Fails all future calls, and those that the replica fails, with `error`. */
  end(error: unknown): void {
    this.#channel.end(error);
  }
}

/** Passes calls to a replica until the handle is closed or has failed. */
class HandleChannel implements Channel {
  readonly carriesAnyPath = true;
  readonly #ended = new AbortController();
  #target: Channel;

  constructor(target: Channel) {
    this.#target = target;
  }

  end(error: unknown): void {
    if (this.#ended.signal.aborted) return;
    this.#target = failingChannel(() => error);
    this.#ended.abort(error);
  }

  get isConnected(): boolean {
    return this.#target.isConnected;
  }

  async connect(timeoutMs: number): Promise<void> {
    try {
      await this.#target.connect(timeoutMs, this.#ended.signal);
    } catch (error) {
      if (!this.#ended.signal.aborted) throw error;
    }
  }

  unary(path: string, request: Buffer, attempt: Attempt): Promise<Buffer> {
    return this.#target.unary(path, request, attempt).catch(this.#rethrow);
  }

  async *serverStream(path: string, request: Buffer, attempt: Attempt): AsyncGenerator<Buffer, void, undefined> {
    try {
      yield* this.#target.serverStream(path, request, attempt);
    } catch (error) {
      this.#rethrow(error);
    }
  }

  bidiStream(path: string, attempt: Attempt): BidiStream {
    return this.#target.bidiStream(path, attempt);
  }

  close(): void {}

  readonly #rethrow = (error: unknown): never => {
    this.#ended.signal.throwIfAborted();
    throw error;
  };
}
