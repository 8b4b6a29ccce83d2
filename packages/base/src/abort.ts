/** Combines abort signals and a timeout into one signal. */
import type { Clock } from './clock.ts';

export interface AbortSources {
  readonly clock: Clock;
  readonly signals: readonly AbortSignal[];
  /** Timeout in milliseconds. Undefined and `Infinity` disable it. */
  readonly timeoutMs: number | undefined;
  /** Creates the abort reason when the timeout expires. */
  readonly timeoutError: () => unknown;
}

/**
 * Runs `body` with a signal that aborts as soon as any source does. If a signal is already aborted,
 * rejects with its reason without running `body`.
 */
export async function withSignal<T>(
  { clock, signals, timeoutMs, timeoutError }: AbortSources,
  body: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  for (const signal of signals) signal.throwIfAborted();
  const first = new AbortController();
  const listeners = signals.map((signal) => {
    const abort = (): void => first.abort(signal.reason);
    signal.addEventListener('abort', abort, { once: true });
    return () => signal.removeEventListener('abort', abort);
  });
  const hasEnd = timeoutMs !== undefined && timeoutMs !== Number.POSITIVE_INFINITY;
  const timer = hasEnd ? clock.after(timeoutMs, () => first.abort(timeoutError())) : undefined;
  try {
    return await body(first.signal);
  } finally {
    timer?.cancel();
    for (const remove of listeners) remove();
  }
}

/** Settles like `promise`, or rejects with the signal's reason if it aborts first. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    if (signal.aborted) abort();
    else signal.addEventListener('abort', abort, { once: true });
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}
