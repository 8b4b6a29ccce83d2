/** The client of a cluster: all services through one connection to each member. */
import type { MethodInfo } from '@quorate/proto';
import type { BidiCall, Caller, CallOptions } from './call.ts';
import { Calls } from './calls.ts';
import { type ClientOptions, checkedOptions } from './client-options.ts';
import { Services } from './services.ts';
import type { Limits } from './time-limits.ts';

/**
 * A client of one cluster. Connects at the first call.
 *
 * @example
 * ```ts
 * const client = new Client({ endpoints: ['10.0.0.1:2379', '10.0.0.2:2379'] });
 * await client.kv.put('hello', 'world');
 * client.close();
 * ```
 */
export class Client extends Services implements Caller {
  readonly #calls: Calls;

  /**
   * Connects to this machine unless there are `endpoints`. Throws EndpointError, TypeError for an
   * option that is wrong, and Error when the list of endpoints is empty.
   */
  constructor(options: Omit<ClientOptions, 'endpoints'> & Partial<Pick<ClientOptions, 'endpoints'>> = {}) {
    const calls = new Calls(checkedOptions(options));
    const { clock, endpoints, turns, sharedLeases, acceptsLargeResponses } = calls;
    super({
      clock,
      endpoints,
      turns,
      sharedLeases,
      acceptsLargeResponses,
      // Programs may replace these methods, to trace calls for example.
      unary: (method, request, call) => this.unary(method, request, call),
      serverStream: (method, request, call) => this.serverStream(method, request, call),
      bidiStream: (method, call) => this.bidiStream(method, call),
    });
    this.#calls = calls;
  }

  /** As given to the constructor. */
  get endpoints(): readonly string[] {
    return this.#calls.endpoints;
  }

  /** @internal */
  get acceptsLargeResponses(): boolean {
    return this.#calls.acceptsLargeResponses;
  }

  /**
   * Logs in now instead of at the first call, and so checks the password. Does nothing when the
   * client has no password.
   */
  login(options?: Limits): Promise<void> {
    return this.#calls.login(options);
  }

  unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    return this.#calls.unary(method, request, options);
  }

  serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options?: CallOptions,
  ): AsyncGenerator<Response, void, undefined> {
    return this.#calls.serverStream(method, request, options);
  }

  bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options?: CallOptions,
  ): Promise<BidiCall<Request, Response>> {
    return this.#calls.bidiStream(method, options);
  }

  /**
   * Refuses new calls, ends watches and automatic keep-alives; other calls that run finish. Leases
   * are not revoked.
   */
  close(): void {
    this.#calls.close();
  }

  /** As {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}
