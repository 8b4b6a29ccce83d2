/** Signal handling for commands that must clean up before they exit. */
import { Exit, ExitError } from './exit.ts';
import type { Terminal } from './io.ts';

/**
 * Runs `body` with a signal that the first SIGINT, SIGTERM or SIGHUP aborts. The abort reason is etcdctl's
 * `context canceled` error.
 */
export async function untilInterrupted<T>(terminal: Terminal, body: (stop: AbortSignal) => Promise<T>): Promise<T> {
  const abort = new AbortController();
  const forget = terminal.io.onInterrupt(() => abort.abort(new ExitError(Exit.error, 'context canceled')));
  try {
    return await body(abort.signal);
  } finally {
    forget();
  }
}

/** Resolves once the signal is aborted. */
export function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
  });
}
