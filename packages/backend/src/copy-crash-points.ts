/**
 * Crash points for a defragmentation copy. They are disabled until the copy becomes the live store.
 */
import type { CrashPointName, CrashPoints } from '@quorate/base';

export class CopyCrashPoints implements CrashPoints {
  readonly #crash: CrashPoints;
  #isLive = false;

  constructor(crash: CrashPoints) {
    this.#crash = crash;
  }

  hit(name: CrashPointName): void {
    if (this.#isLive) this.#crash.hit(name);
  }

  /** Enables the crash points once the copy has replaced the live store. */
  goLive(): void {
    this.#isLive = true;
  }
}
