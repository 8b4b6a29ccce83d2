/** Estimates whether the rows of a long list are in the page cache, so that the member's thread can read them. */
import type { Backend } from '@quorate/backend';
import type { RowVersions } from './row-locations.ts';
import type { RowStore } from './row-store.ts';

const rowsPerSample = 16;

export class Residency {
  readonly #backend: Pick<Backend, 'places' | 'diskReads'>;
  readonly #rows: Pick<RowStore, 'read'>;
  #diskReads: number | undefined;

  constructor(backend: Pick<Backend, 'places' | 'diskReads'>, rows: Pick<RowStore, 'read'>) {
    this.#backend = backend;
    this.#rows = rows;
  }

  /** Implements `PinnedRead.areInMemory`. */
  areInMemory({ revisions, ids }: RowVersions): boolean {
    const { places } = this.#backend;
    if (places === undefined) return false;
    let balance = 0;
    for (let i = 0; i < ids.length; i += rowsPerSample) balance += places.has(ids[i]!) ? 1 : -1;
    // While anything reads from disk, a store that exceeds the memory may be losing its pages.
    if (this.#hasReadDisk() || balance <= 0) return false;
    for (let i = 0, count = 1; i < ids.length; i += rowsPerSample, count++) {
      this.#rows.read(revisions[2 * i]!, revisions[2 * i + 1]!, true, ids[i]);
      // A check takes a system call, so it follows only the 1st, 2nd, 4th, 8th and 16th sample.
      if ((count & (count - 1)) === 0 && this.#hasReadDisk()) return false;
    }
    return true;
  }

  noteRead({ ids }: RowVersions): void {
    const { places } = this.#backend;
    if (places !== undefined) for (const id of ids) places.expect(id);
  }

  /** Returns whether the process has read from disk since the previous call. */
  #hasReadDisk(): boolean {
    const before = this.#diskReads;
    this.#diskReads = this.#backend.diskReads;
    return this.#diskReads !== before;
  }
}
