/**
 * Emits process warnings that never end the process. If standard error is a file on a full disk,
 * Node.js ignores only the first failed write, and throws the next as an uncaught exception.
 */
import nodeProcess, { emitWarning } from 'node:process';
import { nodeClock } from './clock.ts';

/** Emits a process warning with the name `QuorateWarning`. */
export function emitQuorateWarning(text: string): void {
  // Node.js prints the warning on the next tick.
  ignoreStderrErrorsBriefly();
  emitWarning(text, 'QuorateWarning');
}

/**
 * Ignores the errors of standard error until the event loop runs its immediates. A permanent
 * listener would also hide those of the application's own writes.
 */
export function ignoreStderrErrorsBriefly(): void {
  const { stderr } = nodeProcess;
  stderr.off('error', ignore).on('error', ignore);
  nodeClock.soon(() => stderr.off('error', ignore));
}

function ignore(): void {}
