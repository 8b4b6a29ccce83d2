/**
 * Ends the process after a failed write, a full disk, damage or a broken invariant, with the exit
 * code for each. Not by process.exit: that runs exit handlers, lmdb's among them, which sync the
 * store once more. A second sync after a failed one may succeed although the data is lost, and
 * would then stamp the store as whole.
 *
 *   corruption found     nothing on disk was changed, nothing is to be synced: exit code 3, so that scripts can tell
 *   from a later version the files are whole, and trying again does not help: exit code 1, as for a setting that cannot be
 *   anything else        log, then SIGKILL to self (status 137): a full disk, one that fails, a broken rule
 */
import { closeSync, fsyncSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CorruptionError, type Facts, FatalError, type Logger, UnsupportedError } from '@quorate/base';
import type { PinnedDirectory } from '@quorate/base/node';
import { hasCode } from './file-errors.ts';

/** Exit code of a process that found its files damaged. */
export const corruptionExitCode = 3;
/** Exit code of a process that met what only a later version can read. */
const unsupportedExitCode = 1;

/** Status of a process that was ended by SIGKILL, as shells and containers report it. */
const killedExitCode = 137;

/** How a process ends; an argument for tests. */
export interface ProcessEnd {
  kill(): void;
  exit(code: number): void;
}

const fullDiskAdvice = 'make room on the disk, then start this member again: it has lost no acknowledged write';

const realEnd: ProcessEnd = {
  kill: killSelf,
  exit: (code) => process.exit(code),
};

/**
 * Logs why, then ends the process at once, also when the line cannot be written. The logger must
 * write synchronously.
 */
export function die(error: unknown, logger: Logger, end: ProcessEnd = realEnd): void {
  try {
    logger.error('fatal error, stopping at once', factsOf(error));
  } catch {
    // The end matters more than its reason.
  }
  if (error instanceof CorruptionError) end.exit(corruptionExitCode);
  else if (error instanceof UnsupportedError) end.exit(unsupportedExitCode);
  else end.kill();
}

/**
 * Writes `text` to the new file `name`, durably; an older note stays as it is. A disk that refuses
 * it only leaves the matter unsaid, to be found again: the process is ending anyway.
 */
export function writeDamageMarker(dataDir: PinnedDirectory, name: string, text: string): void {
  try {
    dataDir.useSync((root) => {
      writeFileSync(join(root, name), text, { flag: 'wx', mode: 0o600, flush: true });
      const directory = openSync(root, 'r');
      fsyncSync(directory);
      closeSync(directory);
    });
  } catch {
    // There is one, or there cannot be one: see above.
  }
}

/** Ends this process as a crash would: no handler runs, nothing is flushed. Does not return. */
export function killSelf(): void {
  process.kill(process.pid, 'SIGKILL');
  // Only process 1 of a container gets here: Linux ignores a SIGKILL that it sends itself
  // (pid_namespaces(7)).
  exitAsKilled();
}

/**
 * Exits without running handlers. That waits for the threads of libuv's pool, and one that asks a
 * silent name server may take half a minute: then only an abort ends the process soon, with status
 * 139.
 */
function exitAsKilled(): void {
  if (process.getActiveResourcesInfo().includes('GetAddrInfoReqWrap')) process.abort();
  (process as unknown as { reallyExit(code: number): void }).reallyExit(killedExitCode);
}

function factsOf(error: unknown): Facts {
  if (!(error instanceof Error)) return { error: String(error) };
  const facts = { ...(error instanceof FatalError ? error.facts : {}), error: error.message };
  // Where it happened in the program is of no help to who has to make room.
  if (hasCode(error.cause, 'ENOSPC')) return { ...facts, advice: fullDiskAdvice };
  const cause = error.cause instanceof Error ? error.cause.message : undefined;
  return { ...facts, cause: error.message.includes(cause ?? '') ? undefined : cause, stack: error.stack };
}
