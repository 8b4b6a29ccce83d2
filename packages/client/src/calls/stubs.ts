/**
 * Builds `client.rpc`, which exposes every unary method with the API's raw messages. For example,
 * `client.rpc.kv.put({ key, value })` returns a PutResponse.
 */
import { type AnyMethod, type MethodInfo, services } from '@quorate/proto';
import { requestOf } from '../common/check-options.ts';
import type { CallOptions } from './call-options.ts';
import type { Caller } from './caller.ts';

/** An RPC as a function. Omitted request fields take their default values. */
type Stub<Method> =
  Method extends MethodInfo<infer Request, infer Response, false, false>
    ? (request: Partial<Request>, options?: CallOptions) => Promise<Response>
    : never;

type UnaryNames<Methods> = {
  [Name in keyof Methods]: Methods[Name] extends MethodInfo<infer _Request, infer _Response, false, false>
    ? Name
    : never;
}[keyof Methods];

/** The unary methods of one service. */
type ServiceStubs<Methods> = { readonly [Name in UnaryNames<Methods>]: Stub<Methods[Name]> };

/**
 * The unary methods of the public services, by service.
 *
 * They include etcd's Lock and Election services, as `rpc.lock` and `rpc.election`. A `Lock` or `Campaign`
 * call that failed or timed out is [safe to retry](../internals/locks.md) with the same lease, on any
 * member. Such a call may still have acquired the lock, so revoke the lease if you give up. Do the same
 * after a failed `Unlock` or `Resign`.
 */
export type Stubs = {
  readonly [Name in Exclude<keyof typeof services, 'peer'>]: ServiceStubs<(typeof services)[Name]['methods']>;
};

/** Creates the stubs of all public services. */
export function stubsOf(caller: Caller): Stubs {
  const stubs: Record<string, Record<string, unknown>> = {};
  for (const [name, service] of Object.entries(services)) {
    if (name !== 'peer') stubs[name] = serviceStubs(caller, service.methods);
  }
  return stubs as unknown as Stubs;
}

function serviceStubs(caller: Caller, methods: Readonly<Record<string, AnyMethod>>): Record<string, unknown> {
  const stubs: Record<string, unknown> = {};
  for (const [name, method] of Object.entries(methods)) {
    if (method.requestStream || method.responseStream) continue;
    const unary = method as MethodInfo<unknown, unknown, false, false>;
    stubs[name] = (request: object, options?: CallOptions) => {
      try {
        return caller.unary(unary, requestOf<unknown>(method.request, request), options);
      } catch (error) {
        return Promise.reject(error);
      }
    };
  }
  return stubs;
}
