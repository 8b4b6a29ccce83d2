/**
 * Implements namespaces, like clientv3/namespace: adds a prefix to every key in a request, and
 * strips it from responses. Recipes built on a namespace stay inside it.
 */
import { type Clock, keyFromBytes } from '@quorate/base';
import type { MethodInfo } from '@quorate/proto';
import { withStack } from '../common/caller-stack.ts';
import type { CallOptions } from './call-options.ts';
import type { BidiCall, Caller } from './caller.ts';
import type { Scope } from './caller-access.ts';
import { ConflictQueues } from './conflict-queues.ts';
import { Prefix, translationOf } from './prefixing.ts';
import { SharedLeases } from './ttl-leases.ts';

export class PrefixingCaller implements Caller {
  readonly turns: ConflictQueues;
  readonly scope: Scope;
  readonly sharedLeases: SharedLeases;
  readonly #caller: Caller;
  readonly #prefix: Prefix;

  constructor(caller: Caller, prefix: Buffer) {
    const outer = scopeOf(caller);
    this.scope = { root: outer.root, prefix: outer.prefix + prefix.toString('hex') };
    this.#caller = caller;
    this.#prefix = new Prefix(prefix);
    this.sharedLeases = caller.sharedLeases ?? new SharedLeases(caller.clock);
    this.turns = (caller.turns ?? new ConflictQueues()).under(keyFromBytes(prefix));
  }

  get clock(): Clock {
    return this.#caller.clock;
  }

  get acceptsLargeResponses(): boolean {
    return this.#caller.acceptsLargeResponses === true;
  }

  get endpoints(): readonly string[] {
    return this.#caller.endpoints;
  }

  async unary<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
    request: Partial<Request>,
    options?: CallOptions,
  ): Promise<Response> {
    const { toRequest, fromResponse } = this.#translation(method);
    return fromResponse(await this.#caller.unary(method, toRequest(request), options));
  }

  async *serverStream<Request, Response>(
    method: MethodInfo<Request, Response, false, true>,
    request: Partial<Request>,
    options?: CallOptions,
  ): AsyncGenerator<Response, void, undefined> {
    const { toRequest, fromResponse } = this.#translation(method);
    for await (const response of this.#caller.serverStream(method, toRequest(request), options))
      yield fromResponse(response);
  }

  async bidiStream<Request, Response>(
    method: MethodInfo<Request, Response, true, true>,
    options?: CallOptions,
  ): Promise<BidiCall<Request, Response>> {
    const { toRequest, fromResponse } = this.#translation(method);
    const call = await this.#caller.bidiStream(method, options);
    async function* responses(): AsyncGenerator<Response, void, undefined> {
      for await (const response of call.responses) yield fromResponse(response);
    }
    return {
      endpoint: call.endpoint,
      responses: responses(),
      send: (request) => call.send(toRequest(request)),
      cancel: (failure) => call.cancel(failure),
      refused: (rejection) => call.refused?.(rejection) === true,
    };
  }

  #translation<Request, Response>(
    method: MethodInfo<Request, Response, boolean, boolean>,
  ): { toRequest: (request: Partial<Request>) => Request; fromResponse: (response: Response) => Response } {
    const translation = translationOf(method);
    return {
      toRequest: (request) => {
        try {
          return translation.request(this.#prefix, method.request.create(request)) as Request;
        } catch (error) {
          throw withStack(error);
        }
      },
      fromResponse: (response) => translation.response(this.#prefix, response) as Response,
    };
  }
}

export function scopeOf(caller: Caller): Scope {
  return caller instanceof PrefixingCaller ? caller.scope : { root: caller, prefix: '' };
}
