/** Wraps disk errors in StorageError. */
import { FatalError, StorageError, type StorageVerb } from '@quorate/base';

/** Runs a disk operation and adds the operation and file name to any error. */
export async function onDisk<T>(verb: StorageVerb, file: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    throw storageError(verb, file, error);
  }
}

/** Returns the error of a disk operation, with the operation and file name added. */
export function storageError(verb: StorageVerb, file: string, error: unknown): FatalError {
  if (error instanceof FatalError) return error;
  return new StorageError('wal', verb, error instanceof Error ? error.message : String(error), { file }, error);
}
