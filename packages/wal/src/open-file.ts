/**
 * Helpers that close files on errors. An application may retry opening its log until disk space is
 * available, so failures must not leak file descriptors.
 */
import type { DiskFile } from '@quorate/base';

/** Runs `use` and then closes the file, whether or not it succeeds. */
export async function withFile<T>(file: DiskFile, use: () => Promise<T>): Promise<T> {
  const result = await orClose(file, use);
  await file.close();
  return result;
}

/** Runs `use` and closes the file or log only if it fails. */
export async function orClose<T>(file: Pick<DiskFile, 'close'>, use: () => Promise<T>): Promise<T> {
  try {
    return await use();
  } catch (error) {
    // Report the original error, not a failure to close.
    await file.close().catch(() => {});
    throw error;
  }
}
