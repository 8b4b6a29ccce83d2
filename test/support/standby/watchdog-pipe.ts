/**
 * A fake watchdog device: a named pipe that follows the rules of Linux's watchdog_dev.c. Opening,
 * writing and closing all restart the timer, except that closing after the magic `V` stops it.
 */
import { execFileSync } from 'node:child_process';
import { closeSync, constants, openSync, readSync } from 'node:fs';

const pollIntervalMs = 10;

export class WatchdogPipe {
  readonly path: string;
  written = '';
  /** Number of closes without the magic character. */
  unexpectedCloses = 0;
  readonly #fd: number;
  readonly #timeoutMs: number;
  readonly #poller: NodeJS.Timeout;
  #isOpen = false;
  #mayStop = false;
  #isRebooting = false;
  #resetAtMs: number | undefined;

  /** Calls `reset` when the timer expires. */
  constructor(path: string, timeoutMs: number, reset: () => void) {
    this.path = path;
    this.#timeoutMs = timeoutMs;
    execFileSync('mkfifo', [path]);
    this.#fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    this.#poller = setInterval(() => {
      while (this.#poll());
      if (this.#resetAtMs === undefined || performance.now() < this.#resetAtMs) return;
      this.reboot();
      reset();
    }, pollIntervalMs);
  }

  get isArmed(): boolean {
    return this.#resetAtMs !== undefined;
  }

  /** Stops the timer as a reboot does, and ignores the device until its current users are gone. */
  reboot(): void {
    this.#resetAtMs = undefined;
    this.#isRebooting = true;
  }

  close(): void {
    clearInterval(this.#poller);
    closeSync(this.#fd);
  }

  /** Returns true if it read data. */
  #poll(): boolean {
    const text = this.#read();
    if (text === undefined) {
      if (this.#isOpen && this.#mayStop) this.#resetAtMs = undefined;
      else if (this.#isOpen && !this.#isRebooting) {
        this.unexpectedCloses += 1;
        this.#ping();
      }
      this.#isOpen = this.#isRebooting = false;
      return false;
    }
    if (text === '' && this.#isOpen) return false;
    this.#isOpen = true;
    this.#mayStop = text.endsWith('V');
    this.written += text;
    this.#ping();
    return text !== '';
  }

  #ping(): void {
    if (!this.#isRebooting) this.#resetAtMs = performance.now() + this.#timeoutMs;
  }

  /** Returns undefined if no process has the device open. */
  #read(): string | undefined {
    const bytes = Buffer.alloc(256);
    try {
      const count = readSync(this.#fd, bytes);
      return count === 0 ? undefined : bytes.toString('latin1', 0, count);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return '';
      throw error;
    }
  }
}
