/** Translates lmdb errors, such as a full disk, into messages for operators. */
import { CorruptionError, StorageError } from '@quorate/base';
import { withoutPrinted } from './printed-errors.ts';
import { freeBytesAt } from './store-files.ts';

/** The Linux errno values that lmdb's errors carry. */
const errno = { io: 5, noMemory: 12, noSpace: 28 } as const;
/** With less free space than this, a short write is attributed to a full disk. On XFS, one can leave about 2 MiB free. */
const fullBelowBytes = 8 * 1024 * 1024;

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Converts an lmdb read error to CorruptionError or StorageError. */
export function readError(error: unknown): StorageError {
  const message = messageOf(error);
  if (isCorruption(error)) return new CorruptionError('backend', message, {});
  return new StorageError('backend', 'read', message, {}, error);
}

export function openError(error: unknown, path: string, mapSizeBytes: number): StorageError {
  if (isCorruption(error)) return new CorruptionError('backend', messageOf(error), { path });
  if (codeOf(error) !== errno.noMemory) return new StorageError('backend', 'open', messageOf(error), { path }, error);
  const reason = 'not enough address space to map the store, raise or remove its limit (ulimit -v)';
  return new StorageError('backend', 'open', reason, { path, neededBytes: mapSizeBytes }, error);
}

/**
 * Converts a failed commit to a StorageError. lmdb reports the cause in a second promise.
 * `freeBytes` returns the free space on the disk that holds `path`.
 */
export async function writeError(
  error: unknown,
  path: string,
  freeBytes: (path: string) => Promise<number> = freeBytesAt,
): Promise<StorageError> {
  const hidden = (error as { commitError?: Promise<unknown> }).commitError;
  let cause = error;
  await hidden?.catch((reason: unknown) => {
    cause = reason;
  });
  const message = withoutPrinted(messageOf(cause));
  const isFull = await isDiskFull(cause, () => freeBytes(path));
  const reason = isFull ? 'no space left on device' : message;
  const code = isFull ? 'ENOSPC' : codeOf(cause);
  return new StorageError('backend', 'write', reason, { path }, Object.assign(new Error(reason), { code }));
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

/**
 * Returns whether a write failed because the disk is full. lmdb reports a short write, the usual
 * symptom, as EIO.
 */
async function isDiskFull(error: unknown, freeBytes: () => Promise<number>): Promise<boolean> {
  const code = codeOf(error);
  if (code === errno.noSpace) return true;
  return code === errno.io && (await freeBytes().catch(() => Number.POSITIVE_INFINITY)) < fullBelowBytes;
}

function codeOf(error: unknown): unknown {
  return (error as { code?: unknown } | undefined)?.code;
}

/**
 * Returns whether an error indicates inconsistent pages. They invalidate the transaction, and
 * sometimes lmdb reports only that.
 */
function isCorruption(error: unknown): boolean {
  return /^MDB_(CORRUPTED|PAGE_NOTFOUND|CURSOR_FULL|PAGE_FULL|INVALID|VERSION_MISMATCH|BAD_VALSIZE|BAD_TXN|PANIC)/.test(
    messageOf(error),
  );
}
