/** Wraps disk errors in StorageError. */
import { FatalError, StorageError, type StorageVerb } from '@quorate/base';

/** Runs a disk operation and adds the operation and file name to any error. */
export async function onDisk<T>(verb: StorageVerb, file: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (error instanceof FatalError) throw error;
    throw new StorageError('wal', verb, error instanceof Error ? error.message : String(error), { file }, error);
  }
}
