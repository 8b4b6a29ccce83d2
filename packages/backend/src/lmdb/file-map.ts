/**
 * Copies bytes out of a memory map with the C library's `memcpy`, which costs as much as `Buffer.copy`. A buffer over
 * the map would be no faster, and V8 would count its whole length as allocated memory when it schedules collections.
 */
import { fstatSync } from 'node:fs';
import { type LibcFunction, libcFunction } from '@quorate/base/libc';

/** A file in memory. Copying a byte beyond its end, or after it is unmapped, kills the process. */
export interface FileMap {
  /** Copies [position, position + length) to `at` in `target`. Throws RangeError if it does not fit. */
  copy(target: Buffer, position: number, length: number, at?: number): void;
  /** The number of bytes that may be copied. */
  sizeBytes(): number;
}

/** A map that its user must release. */
export interface OwnFileMap extends FileMap {
  unmap(): void;
}

export interface FileMaps {
  /** Returns a view of an existing map. */
  at(address: number, sizeBytes: number): FileMap;
  /**
   * Maps up to `sizeBytes` of a file that may still grow, for random reads. The descriptor must stay open until
   * `unmap`. Throws if the system refuses.
   */
  map(descriptor: number, sizeBytes: number): OwnFileMap;
}

/** The same on Linux and macOS. */
const [PROT_READ, MAP_SHARED, MADV_RANDOM] = [1, 1, 1];

/** Rejects if koffi cannot be loaded. Not for Windows. */
export async function loadFileMaps(): Promise<FileMaps> {
  const memcpy = await libcFunction('intptr_t memcpy(void *, intptr_t, intptr_t)');
  const memcpyTo = await libcFunction('void memcpy(intptr_t, intptr_t, intptr_t)');
  const mmap = await libcFunction('intptr_t mmap(intptr_t, size_t, int, int, int, long)');
  const madvise = await libcFunction('int madvise(intptr_t, size_t, int)', ['EINVAL', 'ENOSYS']);
  const munmap = await libcFunction('int munmap(intptr_t, size_t)');
  return {
    at: (address, sizeBytes) => ({ copy: copierOf(memcpy, memcpyTo, address), sizeBytes: () => sizeBytes }),
    map(descriptor, sizeBytes) {
      const address = mmap(0, sizeBytes, PROT_READ, MAP_SHARED, descriptor, 0);
      madvise(address, sizeBytes, MADV_RANDOM);
      return {
        copy: copierOf(memcpy, memcpyTo, address),
        sizeBytes: () => Math.min(fstatSync(descriptor).size, sizeBytes),
        unmap: () => void munmap(address, sizeBytes),
      };
    },
  };
}

function copierOf(memcpy: LibcFunction, memcpyTo: LibcFunction, address: number): FileMap['copy'] {
  let known: Buffer | undefined;
  let knownAddress = 0;
  return (target, position, length, at = 0) => {
    if (!(at >= 0 && length >= 0 && at + length <= target.length)) throw new RangeError('a copy exceeds its target');
    if (at === 0) return void memcpy(target, address + position, length);
    // memcpy returns its target, whose memory does not move once it has been passed to native code.
    if (target !== known) [known, knownAddress] = [target, memcpy(target, address, 0)];
    memcpyTo(knownAddress + at, address + position, length);
  };
}
