/** The cluster client, which offers all services over one connection per member. */
import type { MethodInfo } from '@quorate/proto';
import type { CallOptions } from './calls/call-options.ts';
import type { BidiCall, Caller } from './calls/caller.ts';
import { Calls } from './calls/calls.ts';
import { type ClientOptions, parseClientOptions } from './calls/client-options.ts';
import type { Limits } from './common/time-limits.ts';
import { Services } from './services.ts';

/**
 * A client for one cluster. It connects on the first call. Lease, member and cluster ids are `bigint`,
 * and `JSON.stringify` of a response writes them as strings.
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
   * Creates a client for `endpoints`, or for localhost by default. Throws EndpointError for a
   * malformed endpoint, TypeError for an invalid option, and Error for an empty endpoint list.
   */
  constructor(options: Omit<ClientOptions, 'endpoints'> & Partial<Pick<ClientOptions, 'endpoints'>> = {}) {
    const calls = new Calls(parseClientOptions(options));
    const { clock, endpoints, turns, sharedLeases, acceptsLargeResponses } = calls;
    super({
      clock,
      endpoints,
      turns,
      sharedLeases,
      acceptsLargeResponses,
      get dialCount() {
        return calls.dialCount;
      },
      // Applications may override these methods, for example to trace calls.
      unary: (method, request, call) => this.unary(method, request, call),
      serverStream: (method, request, call) => this.serverStream(method, request, call),
      bidiStream: (method, call) => this.bidiStream(method, call),
    });
    this.#calls = calls;
  }

  /** The endpoints passed to the constructor. */
  get endpoints(): readonly string[] {
    return this.#calls.endpoints;
  }

  /** @internal */
  get acceptsLargeResponses(): boolean {
    return this.#calls.acceptsLargeResponses;
  }

  /**
   * Logs in now instead of on the first call, which verifies the password. Does nothing if the
   * client has no password.
   *
   * Rejects with `authFailed` for a wrong password. Credentials are ignored while authentication is
   * disabled.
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
   * Closes the client: rejects new calls, and ends watches and keep-alives. Other calls in flight
   * complete. Leases are not revoked.
   */
  close(): void {
    this.#calls.close();
  }

  /** Closes the client at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}
