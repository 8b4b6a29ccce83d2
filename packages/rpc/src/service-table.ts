/**
 * Binds handlers to the generated service tables, as in `serviceHandlers(services.kv, { range, put
 * })`. Handler types are derived from the table, so a mismatched handler does not compile.
 */
import type { MethodInfo, ServiceInfo } from '@quorate/proto';
import type {
  BidiHandler,
  ClientStreamHandler,
  MethodKind,
  ServerStreamHandler,
  ServiceMethod,
  UnaryHandler,
} from './service.ts';

/** The handler type for a method. */
export type HandlerOf<Method> =
  Method extends MethodInfo<infer Req, infer Res, infer ReqStream, infer ResStream>
    ? ReqStream extends true
      ? ResStream extends true
        ? BidiHandler<Req, Res>
        : ClientStreamHandler<Req, Res>
      : ResStream extends true
        ? ServerStreamHandler<Req, Res>
        : UnaryHandler<Req, Res>
    : never;

/**
 * The handlers of a service, keyed by lower camel case method name. Omitted methods return
 * UNIMPLEMENTED.
 */
export type HandlersOf<Service extends ServiceInfo> = {
  readonly [Name in keyof Service['methods']]?: HandlerOf<Service['methods'][Name]>;
};

/** Returns the methods of `service` that have a handler. */
export function serviceHandlers<const Service extends ServiceInfo>(
  service: Service,
  handlers: HandlersOf<Service>,
): ServiceMethod[] {
  const methods: ServiceMethod[] = [];
  for (const [name, info] of Object.entries(service.methods)) {
    const handler: unknown = handlers[name];
    if (handler === undefined) continue;
    const kind = kindOf(info.requestStream, info.responseStream);
    // HandlersOf guarantees that the handler matches its method, but the compiler cannot see that
    // here.
    methods.push({ kind, path: info.path, request: info.request, response: info.response, handler } as ServiceMethod);
  }
  return methods;
}

/**
 * Splits a path such as `/etcdserverpb.KV/Put` into service and method. Returns undefined if it is
 * malformed.
 */
export function splitPath(path: string): { readonly service: string; readonly method: string } | undefined {
  const start = path.startsWith('/') ? 1 : 0;
  const slash = path.lastIndexOf('/');
  if (slash < start) return undefined;
  return { service: path.slice(start, slash), method: path.slice(slash + 1) };
}

/**
 * Returns grpc-go's UNIMPLEMENTED message for an unknown path. `services` holds the names of the
 * services that have at least one handler.
 */
export function unknownMethodText(path: string, services: ReadonlySet<string>): string {
  const parts = splitPath(path);
  if (parts === undefined) return `malformed method name: ${JSON.stringify(path)}`;
  if (!services.has(parts.service)) return `unknown service ${parts.service}`;
  return `unknown method ${parts.method} for service ${parts.service}`;
}

function kindOf(requestStream: boolean, responseStream: boolean): MethodKind {
  if (requestStream) return responseStream ? 'bidi' : 'clientStream';
  return responseStream ? 'serverStream' : 'unary';
}
