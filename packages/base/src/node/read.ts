/** Positional reads from a file descriptor. */
import { read } from 'node:fs';

/**
 * Reads into `target` on libuv's thread pool. Resolves with the number of bytes read, which may be
 * less than requested and is 0 at the end of the file.
 */
export function readAsync(fd: number, target: Buffer, position: number): Promise<number> {
  return new Promise((resolve, reject) => {
    read(fd, target, 0, target.length, position, (error, bytes) => (error === null ? resolve(bytes) : reject(error)));
  });
}
