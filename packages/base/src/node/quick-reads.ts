/**
 * Reads a file on this thread as long as its bytes are in memory, as they are when a member starts
 * again: to hand a read to libuv's thread pool costs more processor time than to copy a hundred
 * pages, and on busy processors each wait for it is long. A disk that has to be waited for is read
 * by the pool, in many places at once.
 */
import { read, readSync } from 'node:fs';
import { nextTurn } from '../clock.ts';
import { nodeClock } from './clock.ts';

/**
 * A read from memory takes less than the first, and the second for each megabyte, unless other
 * programs have the processor. The quickest disk takes longer.
 */
const slowMs = 0.05;
const slowMsPerMegabyte = 1;
/**
 * So many reads go to the pool after two slow ones, and four times as many after each further one
 * without a quick one in between. A single one has rather waited for a processor than for the disk.
 */
const poolReadsMin = 4;
const poolReadsMax = 256;
/** Other work of this process waits no longer for its turn. */
const sliceMs = 4;

export class QuickReads {
  readonly #fd: number;
  /** The next reads that are the pool's, and how many it gets after the next slow one. */
  #poolReads = 0;
  #nextPoolReads = 0;
  #turnMs = nodeClock.nowMs();

  /** `fd`: of a file that stays open. */
  constructor(fd: number) {
    this.#fd = fd;
  }

  /** Bytes that were read into `target`, perhaps less than it takes; 0 at the end of the file. */
  read(target: Buffer, position: number): Promise<number> | number {
    if (this.#poolReads > 0) {
      this.#poolReads--;
      return readByPool(this.#fd, target, position);
    }
    const startedMs = nodeClock.nowMs();
    let bytes: number;
    try {
      bytes = readSync(this.#fd, target, 0, target.length, position);
    } catch (error) {
      // Like those of the pool: whoever reads many places waits for all of them.
      return Promise.reject(error);
    }
    const endedMs = nodeClock.nowMs();
    this.#note(endedMs - startedMs > slowMs + (slowMsPerMegabyte * bytes) / 1e6);
    return endedMs - this.#turnMs > sliceMs ? this.#afterOthers(bytes) : bytes;
  }

  async #afterOthers(bytes: number): Promise<number> {
    await nextTurn(nodeClock);
    this.#turnMs = nodeClock.nowMs();
    return bytes;
  }

  #note(isSlow: boolean): void {
    this.#poolReads = isSlow ? this.#nextPoolReads : 0;
    this.#nextPoolReads = isSlow ? Math.min(4 * this.#nextPoolReads || poolReadsMin, poolReadsMax) : 0;
  }
}

/** The same, always on libuv's thread pool. */
export function readByPool(fd: number, target: Buffer, position: number): Promise<number> {
  return new Promise((done, fail) => {
    read(fd, target, 0, target.length, position, (error, bytes) => (error === null ? done(bytes) : fail(error)));
  });
}
