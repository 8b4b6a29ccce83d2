/** Synchronous positional reads, for code that follows page references. */
import { readSync } from 'node:fs';

/**
 * Synchronously reads `length` bytes at file offset `position` into `target` at `at`. Throws if the
 * file is too short.
 */
export type ReadAt = (target: Buffer, at: number, length: number, position: number) => void;

export function readerOf(descriptor: number): ReadAt {
  return (target, at, length, position) => {
    for (let done = 0; done < length; ) {
      const count = readSync(descriptor, target, at + done, length - done, position + done);
      if (count === 0) throw new Error('unexpected end of file');
      done += count;
    }
  };
}
