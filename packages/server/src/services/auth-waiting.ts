/**
 * Lets calls wait whose token is not known here yet: the entry that made it is still to be applied,
 * or its signature to be checked.
 */
import type { BidiHandler, ClientStream, ServerCall, ServiceMethod } from '@quorate/rpc';
import type { Credentials } from '../auth/access.ts';

/** Resolves when the caller is known; undefined when it is known already. */
export type Pending = (call: Credentials) => Promise<void> | undefined;

/** The same methods, each called when its caller is known. */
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

/** Of both kinds: what is answered with matters to the handler alone. */
type AnyHandler = (request: never, call: ServerCall, out: never) => void;
type Failing = { fail(error: unknown): void };

function waitingOnce(handler: AnyHandler, pending: Pending): AnyHandler {
  return (request, call, out) => {
    const known = pending(call);
    if (known === undefined) handler(request, call, out);
    else after(known, out, () => handler(request, call, out));
  };
}

/** A stream may outlive its token, so who calls is asked again with each message. */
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
