/**
 * Keeps lmdb's stderr output from corrupting log lines. lmdb's writer thread prints write errors
 * without a trailing newline, so the next log line would be appended to them.
 */
import { writeSync } from 'node:fs';

const standardError = 2;
/**
 * The suffix that lmdb adds to an error that it has printed. Some of its numbers are uninitialized.
 */
const printedDetail = /: Attempting to write .*/s;

let writesInProgress = 0;

/** Returns whether a write is in progress, so that lmdb may have just printed an error. */
export function mayHavePrinted(): boolean {
  return writesInProgress > 0;
}

/** Counts `write` as in progress until it settles. */
export async function countWrite<T>(write: Promise<T>): Promise<T> {
  writesInProgress++;
  try {
    return await write;
  } finally {
    writesInProgress--;
  }
}

/**
 * Strips lmdb's suffix from a write error, and terminates the line on stderr if lmdb printed one.
 */
export function withoutPrinted(message: string): string {
  const reason = message.replace(printedDetail, '');
  if (reason !== message) endLine();
  return reason;
}

function endLine(): void {
  try {
    writeSync(standardError, '\n');
  } catch {
    // stderr is closed or full, so there is no line to terminate.
  }
}
