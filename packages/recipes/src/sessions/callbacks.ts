/** Adapts promises to the callbacks that web frameworks pass to a session store. */
import { callbackify } from 'node:util';
import { warn } from '@quorate/client/internal';

/** Called with the error, or with undefined or null and the result. */
export type Callback<Result> = (error: unknown, result?: Result) => void;

/**
 * Calls back when `work` settles. Without a callback, an error becomes a process warning.
 */
export function callBack<Result>(work: Promise<Result>, callback: Callback<Result> = warnOfError): void {
  // What the callback throws is an uncaught exception, not a rejection of the work.
  callbackify(() => work)(callback);
}

function warnOfError(error: unknown): void {
  if (error) warn(`a session could not be changed: ${error}`);
}
