/**
 * Adds the application's frames to the stack traces of errors. A KvError has no stack trace,
 * because a server may create thousands per second, and a connection error has that of a socket
 * callback. Only failed calls pay for the capture.
 */
import { KvError } from '@quorate/proto';
import { ClosedError, RpcError } from './errors.ts';

/** Captures the current async stack trace in the error. Use it in functions that are awaited. */
export function withStack<E>(error: E): E {
  // One ClosedError may be shared by many calls.
  const isOurs = error instanceof KvError || (error instanceof RpcError && !(error instanceof ClosedError));
  if (isOurs) Error.captureStackTrace(error, withStack);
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
