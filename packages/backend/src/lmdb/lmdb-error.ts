/** Translates lmdb errors, such as a full disk, into messages for operators. */
import { platform } from 'node:os';
import { CorruptionError, isDiskFull, type LogFields, StorageError } from '@quorate/base';
import { withoutPrinted } from './printed-errors.ts';

/** What an engine can find out about a commit that has just failed. */
export interface FailedCommit {
  /** Returns the step that failed. A commit writes its pages, syncs them, and then writes the meta page. */
  stage(): 'pages' | 'sync' | 'meta page';
  /** Appends to the file, and rejects with the system's error if that fails. */
  extendFile(): Promise<void>;
}

/** The errno values that lmdb's errors carry, except on Windows. */
const errno = { io: 5, noMemory: 12, noSpace: 28, linuxQuota: 122, bsdQuota: 69 } as const;
const noSpace = Object.assign(new Error('no space left on device'), { code: 'ENOSPC' });
const overQuota = Object.assign(new Error('disk quota exceeded'), { code: 'EDQUOT' });

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Converts an lmdb read error to CorruptionError or StorageError. */
export function readError(error: unknown): StorageError {
  const message = messageOf(error);
  // A read can find the failure before the commit reports it. lmdb may prefix another error.
  if (message.includes('MDB_PANIC')) return metaPageError(message, {});
  if (isCorruption(error)) return new CorruptionError('backend', message, {});
  return new StorageError('backend', 'read', message, {}, error);
}

export function openError(error: unknown, path: string, mapSizeBytes: number): StorageError {
  if (isCorruption(error)) return new CorruptionError('backend', messageOf(error), { path });
  const failure = systemErrorOf(error);
  if (isDiskFull(failure)) return new StorageError('backend', 'open', failure.message, { path }, failure);
  if (codeOf(error) !== errno.noMemory) return new StorageError('backend', 'open', messageOf(error), { path }, error);
  const reason = 'not enough address space to map the store, raise or remove its limit (ulimit -v)';
  return new StorageError('backend', 'open', reason, { path, neededBytes: mapSizeBytes }, error);
}

/**
 * Converts a failed commit to a StorageError. Its code names a full disk only if the store is
 * unchanged, so that the batch can be written again.
 */
export async function writeError(error: unknown, path: string, commit: FailedCommit): Promise<StorageError> {
  // lmdb reports the cause in a second promise.
  const hidden = (error as { commitError?: Promise<unknown> }).commitError;
  let cause = error;
  await hidden?.catch((reason: unknown) => {
    cause = reason;
  });
  const message = withoutPrinted(messageOf(cause));
  const stage = commit.stage();
  if (stage === 'meta page') return metaPageError(message, { path });
  const reported = systemErrorOf(cause, message);
  // lmdb reports a short write as EIO, and prints details only for a write that really failed. Those details
  // may belong to another store of this process, so they count only if the file can grow.
  const ifFileGrows = message === messageOf(cause) ? noSpace : reported;
  const mayBeShortWrite = stage === 'pages' && errnoOf(cause) === errno.io;
  const failure = mayBeShortWrite ? await commit.extendFile().then(() => ifFileGrows, systemErrorOf) : reported;
  return new StorageError('backend', 'write', failure.message, { path }, failure);
}

/**
 * Submits a batch to lmdb's writer thread. A status above {@link knownStatusMax} is an error code.
 */
type StartWriting = (address: number, onStatus: (status: number) => unknown) => unknown;
const knownStatusMax = 2;

/**
 * Stops lmdb-js from printing commit failures as plain text between log lines. The caller of the
 * commit still receives the error.
 */
export function silenceFailures(database: object): void {
  const { env } = database as { readonly env: { startWriting: StartWriting } };
  const startWriting = env.startWriting.bind(env);
  const value: StartWriting = (address, onStatus) =>
    startWriting(address, (status) => {
      if (status >= 0 && status <= knownStatusMax) return onStatus(status);
      const { error } = console;
      console.error = () => {};
      try {
        return onStatus(status);
      } finally {
        console.error = error;
      }
    });
  Object.defineProperty(env, 'startWriting', { value });
}

/** lmdb cannot continue after this, although the file holds either the last commit or the one before it. */
function metaPageError(reason: string, facts: LogFields): StorageError {
  const advice = 'check the disk and its free space, then restart this member: no acknowledged write was lost';
  return new StorageError('backend', 'write', `the meta page was not updated: ${reason}`, { ...facts, advice });
}

/** Gives the error of a full disk the code that Node.js would, instead of lmdb's number. */
function systemErrorOf(error: unknown, message = messageOf(error)): Error {
  const code = codeOf(error);
  const quotaErrno = platform() === 'linux' ? errno.linuxQuota : errno.bsdQuota;
  if (errnoOf(error) === errno.noSpace || code === 'ENOSPC') return noSpace;
  if (errnoOf(error) === quotaErrno || isDiskFull(error)) return overQuota;
  return Object.assign(new Error(message), { code });
}

/** On Windows, lmdb's numbers mean other errors. */
function errnoOf(error: unknown): unknown {
  return platform() === 'win32' ? undefined : codeOf(error);
}

function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | undefined)?.code;
}

/**
 * Returns whether an error indicates inconsistent pages. They invalidate the transaction, and
 * sometimes lmdb reports only that.
 */
function isCorruption(error: unknown): boolean {
  return /^MDB_(CORRUPTED|PAGE_NOTFOUND|CURSOR_FULL|PAGE_FULL|INVALID|VERSION_MISMATCH|BAD_VALSIZE|BAD_TXN)/.test(
    messageOf(error),
  );
}
