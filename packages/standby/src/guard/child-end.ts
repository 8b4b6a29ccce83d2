/** Converts the events and errors of `spawn` into a `ChildEnd`. */
import type { ChildProcess } from 'node:child_process';
import type { ChildEnd } from './protocol.ts';

/** Calls `onEnd` when the process has exited or failed to start. */
export function watchChild(child: ChildProcess, onEnd: (end: ChildEnd) => void): void {
  child.once('error', (error) => onEnd(failedStart(error)));
  child.once('exit', (code, signal) => {
    onEnd(signal === null ? { at: 'exit', code: code ?? 0 } : { at: 'signal', signal });
  });
}

/** Also accepts the errors that `spawn` throws synchronously, such as E2BIG. */
export function failedStart(error: unknown): ChildEnd {
  const { code, message } = error as NodeJS.ErrnoException;
  return { at: 'start', reason: code ?? message };
}
