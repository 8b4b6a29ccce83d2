/**
 * Translates errors for the Lock and Election services. etcd runs them on an in-process client, so
 * every error reaches the caller with status UNKNOWN, and clients distinguish them by message.
 */
import { SessionExpiredError } from '@quorate/client';
import { KvError, Status } from '@quorate/proto';
import { type Reply, StatusError } from '@quorate/rpc';

/** etcd's error message for a lease that expired while its owner was waiting. */
const sessionExpiredText = 'mutex: session is expired';

/** Converts a KvError to the form in which the Lock and Election services report it. */
export function recipeError(error: unknown): unknown {
  if (!(error instanceof KvError)) return error;
  const text = error instanceof SessionExpiredError ? sessionExpiredText : error.message;
  return new StatusError(Status.UNKNOWN, text, { cause: error });
}

/** Sends the result of `result` to `reply`, translating any error. */
export function replyWithRecipe<Res>(reply: Reply<Res>, result: Promise<Res>): void {
  result.then(
    (response) => reply.ok(response),
    (error: unknown) => reply.fail(recipeError(error)),
  );
}
