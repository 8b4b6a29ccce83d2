/**
 * A terminal status line that shows the elapsed time of a command, and is cleared before other
 * output.
 */
import type { Clock, Timer } from '@quorate/base';

/** Commands that finish within this time show no progress. */
const initialDelayMs = 2_000;
const refreshMs = 1_000;
/** Moves the cursor to the start of the line and erases the line. */
const clearLine = '\r\x1b[K';

export class ProgressLine {
  readonly #clock: Clock;
  readonly #write: (text: string) => void;
  #isShown = false;
  #detail = '';

  /** `write` must target a terminal, not a file. */
  constructor(clock: Clock, write: (text: string) => void) {
    this.#clock = clock;
    this.#write = write;
  }

  /** Sets the progress detail, such as `12 MB`. */
  update(detail: string): void {
    this.#detail = detail;
  }

  /** Erases the line to make way for other output. */
  clear(): void {
    if (this.#isShown) this.#write(clearLine);
    this.#isShown = false;
  }

  async during<T>(name: string, work: () => Promise<T> | T): Promise<T> {
    const startedMs = this.#clock.nowMs();
    const show = (): void => {
      const seconds = Math.round((this.#clock.nowMs() - startedMs) / 1_000);
      this.#write(`${clearLine}${name}: ${seconds} s${this.#detail === '' ? '' : `, ${this.#detail}`}`);
      this.#isShown = true;
      timer = this.#clock.after(refreshMs, show);
    };
    let timer: Timer = this.#clock.after(initialDelayMs, show);
    try {
      return await work();
    } finally {
      timer.cancel();
      this.clear();
    }
  }
}
