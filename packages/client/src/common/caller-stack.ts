/**
 * Adds the application's frames to the stack traces of errors. A KvError has no stack trace,
 * because a server may create thousands per second, and a connection error has that of a socket
 * callback. Only failed calls pay for the capture.
 */
import { KvError } from '@quorate/proto';
import { ClosedError, RpcError } from './errors.ts';

/** The frames of the client and the event loop, which alone can reach V8's default limit of 10. */
const ownFramesMax = 10;

/** Captures the current async stack trace in the error. Use it in functions that are awaited. */
export function withStack<E>(error: E): E {
  // One ClosedError may be shared by many calls.
  const isOurs = error instanceof KvError || (error instanceof RpcError && !(error instanceof ClosedError));
  if (!isOurs) return error;
  const limit = Error.stackTraceLimit;
  // Unlike an assignment, this does not throw if the intrinsics are frozen.
  if (limit > 0) Reflect.set(Error, 'stackTraceLimit', limit + ownFramesMax);
  Error.captureStackTrace(error, withStack);
  Reflect.set(Error, 'stackTraceLimit', limit);
  return error;
}

/**
 * Rejects with the error after capturing the stack trace of the awaiting caller. Callback-based
 * code resolves its promise with this one instead of rejecting it.
 */
export async function failedCall(error: unknown): Promise<never> {
  // After two microtasks, the promise that was resolved with this one has chained to it.
  await undefined;
  await undefined;
  throw withStack(error);
}
