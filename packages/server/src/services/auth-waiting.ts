/**
 * Delays calls whose token cannot be validated yet, because the entry that created it has not been
 * applied or its signature has not been verified.
 */
import type { BidiHandler, ClientStream, ServerCall, ServiceMethod } from '@quorate/rpc';
import type { Credentials } from '../auth/access.ts';

/** Resolves when the caller can be identified. Returns undefined if it already can. */
export type Pending = (call: Credentials) => Promise<void> | undefined;

/** Wraps `methods` so that each handler runs only once its caller can be identified. */
export function waitingForTokens(methods: readonly ServiceMethod[], pending: Pending): ServiceMethod[] {
  return methods.map((method) => ({ ...method, handler: waiting(method, pending) }) as ServiceMethod);
}

function waiting(method: ServiceMethod, pending: Pending): unknown {
  switch (method.kind) {
    case 'unary':
    case 'serverStream':
      return waitingOnce(method.handler as AnyHandler, pending);
    case 'clientStream':
      return method.handler;
    case 'bidi':
      return waitingPerMessage(method.handler as BidiHandler<unknown, unknown>, pending);
  }
}

/** A unary or server-streaming handler. The wrapper does not depend on the type of `out`. */
type AnyHandler = (request: never, call: ServerCall, out: never) => void;
type Failing = { fail(error: unknown): void };

function waitingOnce(handler: AnyHandler, pending: Pending): AnyHandler {
  return (request, call, out) => {
    const known = pending(call);
    if (known === undefined) handler(request, call, out);
    else after(known, out, () => handler(request, call, out));
  };
}

/** Checks the token for each message, because a stream may outlive it. */
function waitingPerMessage(handler: BidiHandler<unknown, unknown>, pending: Pending): BidiHandler<unknown, unknown> {
  return (requests, call, stream) => {
    const held: ClientStream<unknown> = {
      onMessage: (fn) =>
        requests.onMessage((message) => {
          const known = pending(call);
          if (known === undefined) {
            fn(message);
            return;
          }
          requests.pause();
          after(known, stream, () => {
            fn(message);
            requests.resume();
          });
        }),
      onEnd: (fn) => requests.onEnd(fn),
      pause: () => requests.pause(),
      resume: () => requests.resume(),
    };
    handler(held, call, stream);
  };
}

function after(known: Promise<void>, out: Failing, run: () => void): void {
  known.then(run).catch((error: unknown) => out.fail(error));
}
