/**
 * Copies bytes out of a memory map with the C library's `memcpy`, which costs as much as `Buffer.copy`. A buffer over
 * the map would be no faster, and V8 would count its whole length as allocated memory when it schedules collections.
 */
import { fstatSync } from 'node:fs';
import { type LibcFunction, libcFunction } from '@quorate/base/libc';

/** A file in memory. Copying a byte beyond its end, or after it is unmapped, kills the process. */
export interface FileMap {
  /** Copies [position, position + length) to the start of `target`, which must be large enough. */
  copy(target: Buffer, position: number, length: number): void;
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
  const memcpy = await libcFunction('void memcpy(void *, intptr_t, intptr_t)');
  const mmap = await libcFunction('intptr_t mmap(intptr_t, size_t, int, int, int, long)');
  const madvise = await libcFunction('int madvise(intptr_t, size_t, int)', ['EINVAL', 'ENOSYS']);
  const munmap = await libcFunction('int munmap(intptr_t, size_t)');
  return {
    at: (address, sizeBytes) => ({ copy: copierOf(memcpy, address), sizeBytes: () => sizeBytes }),
    map(descriptor, sizeBytes) {
      const address = mmap(0, sizeBytes, PROT_READ, MAP_SHARED, descriptor, 0);
      madvise(address, sizeBytes, MADV_RANDOM);
      return {
        copy: copierOf(memcpy, address),
        sizeBytes: () => Math.min(fstatSync(descriptor).size, sizeBytes),
        unmap: () => void munmap(address, sizeBytes),
      };
    },
  };
}

function copierOf(memcpy: LibcFunction, address: number): FileMap['copy'] {
  return (target, position, length) => {
    if (length > target.length) throw new RangeError('the target of a copy is too small');
    memcpy(target, address + position, length);
  };
}
