/**
 * Copies bytes out of a memory map with the C library's `memcpy`, which costs as much as `Buffer.copy`. A buffer over
 * the map would be no faster, and V8 would count its whole length as allocated memory when it schedules collections.
 */
import { libcFunction } from '@quorate/base/libc';

/** A file in memory. Copying a byte beyond its end, or after it is unmapped, kills the process. */
export interface FileMap {
  /** Copies [position, position + length) to `at` in `target`. Throws RangeError if it does not fit. */
  copy(target: Buffer, position: number, length: number, at?: number): void;
  /** The number of bytes that may be copied. */
  sizeBytes(): number;
}

/** Returns a view of an existing map. */
export type MapAt = (address: number, sizeBytes: number) => FileMap;

/** Rejects if koffi cannot be loaded. Not for Windows. */
export async function loadMapAt(): Promise<MapAt> {
  const memcpy = await libcFunction('intptr_t memcpy(void *, intptr_t, intptr_t)');
  const memcpyTo = await libcFunction('void memcpy(intptr_t, intptr_t, intptr_t)');
  return (address, sizeBytes) => {
    let known: Buffer | undefined;
    let knownAddress = 0;
    const copy: FileMap['copy'] = (target, position, length, at = 0) => {
      if (!(at >= 0 && length >= 0 && at + length <= target.length)) throw new RangeError('a copy exceeds its target');
      if (at === 0) return void memcpy(target, address + position, length);
      // memcpy returns its target, whose memory does not move once it has been passed to native code.
      if (target !== known) [known, knownAddress] = [target, memcpy(target, address, 0)];
      memcpyTo(knownAddress + at, address + position, length);
    };
    return { copy, sizeBytes: () => sizeBytes };
  };
}
