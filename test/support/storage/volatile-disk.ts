/**
 * A disk with a volatile write cache. On a power failure, any sector written since the last flush
 * may be lost.
 */
import { setTimeout as pause } from 'node:timers/promises';
import type { Random } from '@quorate/base';
import type { FuseContent } from './fuse-file.ts';

const sectorBytes = 512;

export class VolatileDisk implements FuseContent {
  readonly #content: Buffer;
  /** Contents at the last flush of each sector that has been written since. */
  readonly #flushed = new Map<number, Buffer>();
  readonly #random: Random;
  #isOn = true;
  #requestsLeft = Infinity;
  #failed: () => void = () => {};
  #stalled: Promise<void> = Promise.resolve();

  /** Takes ownership of `content`. */
  constructor(content: Buffer, random: Random) {
    this.#content = content;
    this.#random = random;
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  get sizeBytes(): number {
    return this.#content.length;
  }

  /** Cuts the power at the `count`-th write or flush from now, and resolves when that happens. */
  failAfter(count: number): Promise<void> {
    this.#requestsLeft = count;
    return new Promise((resolve) => {
      this.#failed = resolve;
    });
  }

  /** Cuts the power. Every request fails until {@link powerOn}. */
  fail(): void {
    // Lose a random subset of the unflushed sectors, often all or none.
    const lostPercent = [0, 50, 90, 100][this.#random.below(4)]!;
    for (const [sector, flushed] of this.#flushed) {
      if (this.#random.below(100) < lostPercent) flushed.copy(this.#sector(sector));
    }
    this.#flushed.clear();
    this.#requestsLeft = Infinity;
    this.#isOn = false;
    this.#failed();
  }

  powerOn(): void {
    this.#isOn = true;
  }

  /** Blocks all requests for `ms`. */
  stall(ms: number): void {
    this.#stalled = pause(ms);
  }

  ready(): Promise<void> {
    return this.#stalled;
  }

  read(offset: number, sizeBytes: number): Buffer {
    this.#assertPoweredOn();
    return this.#content.subarray(offset, offset + sizeBytes);
  }

  write(offset: number, view: Buffer): void {
    this.#count();
    const first = Math.floor(offset / sectorBytes);
    const end = Math.ceil((offset + view.length) / sectorBytes);
    for (let sector = first; sector < end; sector++) {
      if (!this.#flushed.has(sector)) this.#flushed.set(sector, Buffer.from(this.#sector(sector)));
    }
    view.copy(this.#content, offset);
  }

  flush(): void {
    this.#count();
    this.#flushed.clear();
  }

  #sector(sector: number): Buffer {
    return this.#content.subarray(sector * sectorBytes, (sector + 1) * sectorBytes);
  }

  #count(): void {
    this.#assertPoweredOn();
    if (--this.#requestsLeft > 0) return;
    this.fail();
    this.#assertPoweredOn();
  }

  #assertPoweredOn(): void {
    if (!this.#isOn) throw new Error('the disk has no power');
  }
}
