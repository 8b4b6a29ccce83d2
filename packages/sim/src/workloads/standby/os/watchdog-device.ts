/** A model of the Linux watchdog interface. Only one open file description can exist at a time. */
import type { Timer } from '@quorate/base';
import type { Scheduler } from '../../../scheduler.ts';

export const watchdogPath = '/dev/watchdog0';
/** Half of the shortest failover delay. */
export const watchdogTimeoutMs = 1_000;

export class WatchdogDevice {
  onReset: (() => void) | undefined;
  readonly #scheduler: Scheduler;
  /** The processes that share the open file description. */
  readonly #holders = new Set<number>();
  #timer: Timer | undefined;
  #dueMs = 0;
  #pausedUntilMs = 0;
  #expectsClose = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get isArmed(): boolean {
    return this.#timer !== undefined;
  }

  get isOpen(): boolean {
    return this.#holders.size > 0;
  }

  open(pid: number): void {
    if (this.isOpen) throw Object.assign(new Error('EBUSY: resource busy'), { code: 'EBUSY' });
    this.share(pid);
    this.write('');
  }

  /** Lets a child process inherit the descriptor. */
  share(pid: number): void {
    this.#holders.add(pid);
  }

  write(text: string): void {
    this.#expectsClose = text.includes('V');
    this.#schedule(Math.max(this.#scheduler.nowMs, this.#pausedUntilMs) + watchdogTimeoutMs);
  }

  /** The last close stops the timer after the magic character, and otherwise restarts it. */
  close(pid: number): void {
    if (!this.#holders.delete(pid) || this.#holders.size > 0) return;
    if (this.#expectsClose) this.disarm();
    else this.write('');
  }

  pause(durationMs: number): void {
    const { nowMs } = this.#scheduler;
    const addedMs = Math.max(nowMs + durationMs - Math.max(nowMs, this.#pausedUntilMs), 0);
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, nowMs + durationMs);
    if (this.isArmed) this.#schedule(this.#dueMs + addedMs);
  }

  disarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #schedule(dueMs: number): void {
    this.disarm();
    this.#dueMs = dueMs;
    this.#timer = this.#scheduler.after(dueMs - this.#scheduler.nowMs, () => this.onReset?.());
  }
}
