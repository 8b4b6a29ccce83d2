/** Delivers a response that is ready when its call is made. */

/** Keeps an immediate response from overtaking an abort right after the call. */
export async function unlessAbortedNext(response: unknown, signal: AbortSignal): Promise<unknown> {
  await undefined;
  signal.throwIfAborted();
  return response;
}
