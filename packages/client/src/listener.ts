/** Calls application listeners, and emits process warnings when there are none. */
import { emitWarning } from 'node:process';
import { nodeClock } from '@quorate/base/node';

/**
 * Calls a listener, if there is one. An error that it throws becomes an uncaught exception, as with
 * an EventEmitter, and does not interrupt the caller.
 */
export function callListener<Args extends unknown[]>(
  listener: ((...args: Args) => void) | undefined,
  ...args: Args
): void {
  try {
    listener?.(...args);
  } catch (error) {
    nodeClock.soon(() => {
      throw error;
    });
  }
}

/** Emits a process warning for a problem that the application has no callback for. */
export function warn(text: string): void {
  emitWarning(text, 'QuorateWarning');
}
